/** What the recording of a folder with a mirror and its test have in common. */
export const MIRRORS_ARCHIVE = 'format-5-mirrors';
export const GROUP = 'readers';
/** A standby that was killed in its second rehearsal. */
export const REHEARSAL_ARCHIVE = 'format-10-rehearsal';
