/** Saved connections. A profile holds the connection options of the commands, so it names secrets' files but has none itself. */

import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Command } from 'commander';
import { parseJsonFile } from '../base/json-file.ts';
import { didYouMean } from '../base/nearest.ts';
import { decodeText } from '../base/text-file.ts';
import type { Console } from './dependencies.ts';
import { usage } from './exit.ts';

type Environment = Console['environment'];

export const PROFILE_FILES = ['passwordFile', 'tokenFile', 'ca', 'clientCert', 'clientKey'] as const;
export const PROFILE_OPTIONS = ['server', 'admin', 'user', ...PROFILE_FILES] as const;
export type Profile = Partial<Record<(typeof PROFILE_OPTIONS)[number], string>>;

export interface Profiles {
  /** The one that commands use unless they name a server or a profile. */
  readonly current: string | null;
  readonly saved: ReadonlyMap<string, Profile>;
}

/** Null without a home directory. */
function pathOf({ XDG_CONFIG_HOME, USERPROFILE, HOME = USERPROFILE }: Environment): string | null {
  const folder = XDG_CONFIG_HOME || (HOME && join(HOME, '.config'));
  return folder ? join(folder, 'callboard', 'profiles.json') : null;
}

const NO_PROFILES: Profiles = { current: null, saved: new Map() };

export function readProfiles(environment: Environment): Profiles {
  const path = pathOf(environment);
  if (path === null) return NO_PROFILES;
  try {
    const { current = null, profiles } = parseJsonFile(decodeText(readFileSync(path)));
    const saved = new Map<string, Profile>(Object.entries(profiles));
    for (const [name, profile] of saved)
      for (const [option, value] of Object.entries(profile))
        if (typeof value !== 'string' || !PROFILE_OPTIONS.some((known) => known === option))
          throw new Error(`${name}.${option} must be text, in one of the fields ${PROFILE_OPTIONS.join(', ')}`);
    return { current, saved };
  } catch (error) {
    // A service account may have a home directory that it cannot enter.
    if (['ENOENT', 'ENOTDIR', 'EACCES'].includes((error as NodeJS.ErrnoException).code ?? '')) return NO_PROFILES;
    throw usage(`cannot read the saved connections in ${path}: ${(error as Error).message}`, 'Correct or delete it.');
  }
}

export function writeProfiles(environment: Environment, { current, saved }: Profiles): void {
  const path = pathOf(environment);
  if (path === null) throw usage('there is no folder for saved connections', 'Set HOME or XDG_CONFIG_HOME.');
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
  const text = `${JSON.stringify({ current, profiles: Object.fromEntries(saved) }, null, 2)}\n`;
  writeFileSync(`${path}.${process.pid}`, text, { mode: 0o600 });
  renameSync(`${path}.${process.pid}`, path);
}

export function findProfile({ saved }: Profiles, name: string): Profile {
  const profile = saved.get(name);
  if (profile !== undefined) return profile;
  throw usage(
    `there is no profile ${JSON.stringify(name)}${didYouMean(name, [...saved.keys()])}`,
    'See "callboard profile list".',
  );
}

/**
 * A command's options, on top of those of its profile. The current profile does not apply if another server is named,
 * so that its credentials go to no other cluster.
 */
export function optionsOf(command: Command, environment: Environment): Profile & { readonly json?: boolean } {
  const given = command.optsWithGlobals<Profile & { profile?: string }>();
  const named = given.profile ?? (environment.CALLBOARD_PROFILE || undefined);
  if (named === undefined && (given.server ?? given.admin ?? environment.CALLBOARD_SERVER)) return given;
  const profiles = readProfiles(environment);
  const name = named ?? profiles.current;
  if (name === null) return given;
  const { user, passwordFile, tokenFile, ...connection } = findProfile(profiles, name);
  // A login of the command's own replaces the profile's as a whole.
  const hasLogin = given.tokenFile !== undefined || (given.user !== undefined && given.user !== user);
  const login = Object.entries(hasLogin ? {} : { user, passwordFile, tokenFile });
  return { ...connection, ...Object.fromEntries(login.filter(([, value]) => value !== undefined)), ...given };
}
