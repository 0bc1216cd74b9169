/** Dry runs of the requests that remove something. */

export interface ValidateOnly {
  /** Checks the rights and the subject as the real request does, but changes nothing and writes no audit entry. */
  readonly validateOnly?: boolean;
}

/** An operator's request that can be taken back. */
export interface KeptForUndo {
  /** The id of the entry that keeps what the request removes. Several requests of one command share it. */
  readonly undo?: string;
}
