/** `npm run manual [-- FOLDER]` builds the site, and copies it into the folder if one is named. */
import { cpSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { buildManual, SITE } from './build.js';

const folder = process.argv[2] ? resolve(process.env.INIT_CWD ?? '', process.argv[2]) : SITE;
await buildManual();
if (folder !== SITE) cpSync(SITE, folder, { recursive: true });
// `npm pack` prints its result to standard output.
console.error(`The manual is at ${join(folder, 'index.html')}`);
