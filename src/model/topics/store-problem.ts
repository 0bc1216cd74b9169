/** Why a node cannot use the remote store, or some of its objects. */
export interface StoreProblem {
  /** How long the same request has been failing, or has had no response. */
  readonly failingMs: number;
  readonly error: string;
}
