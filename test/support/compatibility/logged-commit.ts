/** What the recording of data format 11 and its test have in common. */
export const LOGGED_COMMIT_ARCHIVE = 'format-11-logged-commit';
export const KEY = 'counted';
/** The number of the actor's messages. The commit of the last one is decided, but not applied. */
export const MESSAGES = 10;
