/** Dry runs of the requests that remove something. */

export interface ValidateOnly {
  /** Checks the rights and the subject as the real request does, but changes nothing and writes no audit entry. */
  readonly validateOnly?: boolean;
}
