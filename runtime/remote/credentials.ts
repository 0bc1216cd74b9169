/** The digests of the cluster's tokens, with which nodes authenticate their connections and handshakes. */
import { hash, timingSafeEqual } from 'node:crypto';

export interface Credentials {
  /** Digest of `cluster.token`, which this node presents. */
  readonly credential: string;
  /** Digest of `cluster.acceptedToken`, which peers may present instead. */
  readonly acceptedCredential?: string | undefined;
}

const digestOf = (text: string): Buffer => hash('sha256', text, 'buffer');

export const accepts = ({ credential, acceptedCredential = credential }: Credentials, given: string): boolean =>
  [credential, acceptedCredential].some((expected) => timingSafeEqual(digestOf(given), digestOf(expected)));
