/** What the recording of a folder with a mirror and its test have in common. */
export const MIRRORS_ARCHIVE = 'format-5-mirrors';
export const GROUP = 'readers';
