/** What the connections to databases and to brokers share: reading PEM files, and naming a URL's parameters. */
import { readFile } from 'node:fs/promises';
import { didYouMean } from '../../base/nearest.ts';
import { decodePem } from '../../base/text-file.ts';

/** @throws if the file has no PEM block, because Node takes an empty CA file for none and then trusts the public CAs. */
export async function readPem(option: string, path: string): Promise<string> {
  const text = decodePem(await readFile(path), path);
  if (!text.includes('-----BEGIN ')) throw new Error(`${option} must be a PEM file, but has no "-----BEGIN" line`);
  return text;
}

/** The name is left out if it could be the rest of a password in which `?` or `&` was not percent-encoded. */
export function unknownParameter(query: URLSearchParams, name: string, known: readonly string[]): string {
  const names = [...query.keys()];
  const mayBeSecret =
    names.slice(0, names.indexOf(name)).some((one) => /password/i.test(one)) ||
    [...query].some((parts) => parts.join().includes('@')) ||
    !/^[a-z][\w.-]{0,39}$/i.test(name);
  return mayBeSecret
    ? 'has a parameter that is not supported; special characters in a password must be percent-encoded'
    : `has the parameter ${name}, which is not supported${didYouMean(name, known)}`;
}
