/** The headers that make a change conditional. A route that checks one lists it in its `headers`. */
import type { FastifyRequest } from 'fastify';
import { ABSENT } from '../model/metadata/versions.ts';
import { invalid } from './errors.ts';

export const IF_MATCH = { 'If-Match': 'The version that the caller has seen. The status is 409 if it has changed.' };
export const IF_NONE_MATCH = { 'If-None-Match': 'With *, the status is 409 if the name exists.' };

/** Returns the `ifVersion` that the headers ask for. @throws ApiError rather than let a route ignore a condition. */
export function ifVersionOf({ method, headers }: FastifyRequest, accepted: object = {}): string | undefined {
  const { 'if-match': match, 'if-none-match': noneMatch } = headers;
  if (method === 'GET' || method === 'HEAD') return undefined;
  for (const name of ['If-Match', 'If-None-Match'])
    if (name.toLowerCase() in headers && !(name in accepted)) throw invalid(name, 'cannot be checked by this route');
  if (noneMatch !== undefined && (noneMatch !== '*' || match !== undefined))
    throw invalid('If-None-Match', 'must be *, and cannot be combined with If-Match');
  if (match === undefined) return noneMatch && ABSENT;
  const [, version] = /^"?([\w-]{1,64})"?$/.exec(match) ?? [];
  if (version === undefined) throw invalid('If-Match', 'must be one version, as in If-Match: "12"');
  return version;
}
