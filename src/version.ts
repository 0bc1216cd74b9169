/** The package version, read from package.json, which is one directory up in a clone and two in a build. */
import { readFileSync } from 'node:fs';

const packageUrl = new URL(import.meta.url.endsWith('.ts') ? '../package.json' : '../../package.json', import.meta.url);

export const VERSION: string = (JSON.parse(readFileSync(packageUrl, 'utf8')) as { readonly version: string }).version;
