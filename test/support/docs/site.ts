/** Builds the manual's site, unless it is up to date, and reads it. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Section } from '../../../bin/tools/manual/browser/ranking.ts';
import { root } from '../source.ts';

export const SITE = join(root, 'bin/tools/manual/dist/site');

export const buildSite = (): void =>
  void execFileSync(process.execPath, [join(root, 'bin/tools/manual/run.js')], { stdio: 'pipe' });

export const readSite = (name: string): string => readFileSync(join(SITE, name), 'utf8');

export const searchedSections = (): Section[] => JSON.parse(readSite('assets/sections.js').replace(/^.*?=|;\n$/g, ''));
