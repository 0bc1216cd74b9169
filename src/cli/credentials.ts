/** The login and TLS options of client commands. Secrets come from files or the environment, never from arguments. */

import type { Command } from 'commander';
import { decodePem, decodeText } from '../base/text-file.ts';
import type { ConnectOptions } from '../client/index.ts';
import type { Console } from './dependencies.ts';
import { usage } from './exit.ts';
import { optionsOf } from './profiles.ts';
import { readLimitedFile, SMALL_FILE_BYTES_MAX } from './read-limited.ts';

export function withCredentialOptions(root: Command): Command {
  return root
    .option('--user <name>', 'log in as this user (default: CALLBOARD_USER)')
    .option('--password-file <file>', 'file with the password (default: the value of CALLBOARD_PASSWORD)')
    .option('--token-file <file>', 'file with a bearer token (default: the value of CALLBOARD_TOKEN)')
    .option('--ca <file>', 'use TLS and trust this authority (default: CALLBOARD_CA)')
    .option('--client-cert <file>', 'PEM certificate to log in with')
    .option('--client-key <file>', 'PEM private key of --client-cert');
}

/** Drops the final line break and the blank lines that editors add. */
export const trimSecret = (text: string): string => text.replace(/[\r\n]\s*$/, '');

export function readSecret(file: string, decode = decodeText): string {
  try {
    return trimSecret(decode(readLimitedFile(file, SMALL_FILE_BYTES_MAX)));
  } catch (error) {
    throw usage(`cannot read ${file} (${(error as NodeJS.ErrnoException).code ?? (error as Error).message})`);
  }
}

export function credentialsOf(command: Command, { environment }: Console): ConnectOptions {
  const given = optionsOf(command, environment);
  const { ca = environment.CALLBOARD_CA, clientCert: cert, clientKey: key = cert, tokenFile, passwordFile } = given;
  const files = Object.entries({ ca, cert, key }).flatMap(([name, file]) =>
    file ? [[name, readSecret(file, decodePem)]] : [],
  );
  const tls = files.length > 0 && Object.fromEntries(files);
  if (tokenFile) return { tls, token: () => readSecret(tokenFile) };
  const user = given.user ?? environment.CALLBOARD_USER;
  const password = passwordFile ? readSecret(passwordFile) : environment.CALLBOARD_PASSWORD;
  if (!user && !password && (cert || environment.CALLBOARD_TOKEN)) return { tls, token: environment.CALLBOARD_TOKEN };
  if ((user || 'admin') === 'admin' && !password && environment.CALLBOARD_ADMIN_PASSWORD)
    return { tls, user: 'admin', password: environment.CALLBOARD_ADMIN_PASSWORD };
  if (!user !== !password)
    throw usage(
      'a login needs both a user and a password',
      'Give --user or CALLBOARD_USER, and --password-file or CALLBOARD_PASSWORD.',
    );
  return { tls, user, password };
}
