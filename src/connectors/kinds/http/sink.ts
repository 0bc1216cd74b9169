/** Sends records to a web server, at least once. */

import { isRecord } from '../../../base/json.ts';
import { stringOfInput } from '../../../base/text.ts';
import { KIB, MIB } from '../../../model/limits.ts';
import {
  boolean,
  bytes,
  integer,
  matching,
  oneOf,
  type Parser,
  splitList,
  text,
  time,
} from '../../../settings/parsers.ts';
import { defineSink, optional, required, secret } from '../../kind.ts';
import { Endpoint } from './endpoint.ts';
import { envelopeOf, HttpWriter, type Responses } from './writer.ts';

const BATCH_DEFAULT = 100;
const OWN_HEADER = /^(content-length|transfer-encoding|connection|idempotency-key|webhook-(id|timestamp|signature))$/;

const url = matching('an http or https URL', (given) => /^https?:\/\//i.test(given) && URL.canParse(given));
const headers: Parser<Readonly<Record<string, string>>> = {
  allowed: 'a map of header names and one-line ASCII values',
  parse: (given) => {
    const entries = Object.entries(isRecord(given) ? given : { '': '' });
    const isValid = ([name, value]: [string, unknown]): boolean =>
      /^[\w!#$%&'*+.^`|~-]+$/.test(name) &&
      typeof value !== 'object' &&
      !(typeof value === 'number' && Math.abs(value) >= 2 ** 53) &&
      /^[\t -~]*$/.test(String(value));
    if (!entries.every(isValid)) return undefined;
    return Object.fromEntries(entries.map(([name, value]) => [name.toLowerCase(), String(value)]));
  },
};
const statuses: Parser<readonly number[]> = {
  allowed: 'a list of status codes from 400 to 599',
  parse: (given) => {
    const codes = splitList(stringOfInput(given)).map((code) => integer(400, 599).parse(code));
    return codes.includes(undefined) ? undefined : (codes as number[]);
  },
};

export const httpSink = defineSink({
  options: {
    url: required(url),
    method: optional(oneOf('post', 'put'), 'post'),
    headers: secret(optional(headers, {})),
    secret: secret(optional(text)),
    format: optional(oneOf('array', 'lines', 'single'), 'array'),
    envelope: optional(boolean, false),
    keyed: optional(boolean, false),
    batchMax: optional(integer(1, 5_000)),
    batchBytesMax: optional(bytes(KIB, 4 * MIB)),
    timeoutMs: optional(time(100, 120_000), 10_000),
    refusedStatuses: optional(statuses, [400, 413, 422]),
  },
  shorthand: 'url',
  commits: 'checkpoints',
  deletes: ({ envelope }) => envelope,

  check(options, refuse) {
    for (const name of Object.keys(options.headers))
      if (OWN_HEADER.test(name)) refuse('headers', `cannot set ${name}, which the connector sets itself`);
    const { username, password } = new URL(options.url);
    if ((username || password) && 'authorization' in options.headers)
      refuse('headers', 'cannot set authorization, because it would replace the login in url');
    for (const name of ['batchMax', 'batchBytesMax'] as const)
      if (options.format === 'single' && options[name] !== undefined) refuse(name, 'does not apply to format: single');
    if (/^whsec_(?![A-Za-z0-9+/]{4,}={0,2}$)/.test(options.secret ?? ''))
      refuse('secret', 'must be base64 after whsec_');
  },

  preview: ({ format, envelope }, record) =>
    envelope ? envelopeOf(record) : format === 'single' ? undefined : record.json(),

  start({ format, envelope, keyed, batchMax = BATCH_DEFAULT, batchBytesMax = MIB, method, ...options }, { name }) {
    const endpoint = new Endpoint({ ...options, method: method.toUpperCase() });
    const byPartition = new Map<string, Responses>();
    return {
      open(partition) {
        const place = `${partition.topicId}/${partition.partition}`;
        const responses = byPartition.get(place) ?? new Map();
        byPartition.set(place, responses);
        const body = { format, envelope, batchMax, batchBytesMax };
        return new HttpWriter(endpoint, body, name, partition, responses).resume(partition);
      },
      keysOf: (records) => (keyed ? records.map(({ message }) => message.key?.toString('latin1')) : []),
      isKeyed: keyed,
      close: () => endpoint.close(),
    };
  },
});
