/** The identity of a client, or of the user that an object records. */

/** An authenticated identity. Plain data without secrets. */
export interface Principal {
  readonly user: string;
  /** The client's IP address. */
  readonly address: string;
  /** The account's stamp at login. Absent if a certificate, token or plugin vouched for the user. */
  readonly stamp?: string;
  /** When the login expires, in Unix ms. */
  readonly expiresAt?: number;
  /** One of the node's own services, which has every right. */
  readonly internal?: true;
  /** Only in a recorded user, in place of `stamp`: the account must exist, but its password may change. */
  readonly account?: true;
  /** Only in a recorded user: others who have declared the same object. The rights of any one of them suffice. */
  readonly coDeclarers?: readonly Principal[];
}
