/** Inserts or upserts records as the rows of a PostgreSQL table. */
import { oneOf, type Parser, time } from '../../../settings/parsers.ts';
import { defineSink, optional, required } from '../../kind.ts';
import { objectOf } from './rows.ts';
import { PostgresWriter } from './writer.ts';

/** One for each partition that is read at a time. */
const CONNECTIONS_MAX = 8;
const IDENTIFIER = String.raw`(?:[\p{L}_][\p{L}\p{N}_$]*|"(?:[^"\0]|"")+")`;
const TABLE = new RegExp(String.raw`^${IDENTIFIER}(?:\.${IDENTIFIER})?$`, 'u');

const url: Parser<string> = {
  allowed: 'a URL such as postgres://user:password@host:5432/database, with special characters percent-encoded',
  parse: (given) =>
    typeof given === 'string' && /^postgres(ql)?:\/\/[^#]*$/.test(given) && URL.canParse(given.replace('@/', '@host/'))
      ? given
      : undefined,
};
const table: Parser<string> = {
  allowed: `a name as in SQL, such as alarms, plant.alarms or '"Alarm Log"'`,
  parse: (given) => (typeof given === 'string' && TABLE.test(given) ? given : undefined),
};
const columns: Parser<readonly string[]> = {
  allowed: 'a column name, or a list of different ones',
  parse: (given) => {
    const names = [given].flat();
    const isValid = names.length > 0 && names.every((name) => typeof name === 'string' && name !== '');
    return isValid && new Set(names).size === names.length ? (names as string[]) : undefined;
  },
};

export const postgresSink = defineSink({
  options: {
    url: required(url),
    table: required(table),
    upsert: optional(columns, []),
    tombstones: optional(oneOf('refuse', 'skip', 'delete'), 'refuse'),
    unknownFields: optional(oneOf('refuse', 'ignore'), 'refuse'),
    timeoutMs: optional(time(100, 120_000), 30_000),
  },
  // For the dead letters, which are then stored once too.
  commits: 'transactions',

  check({ upsert, tombstones }, refuse) {
    if (tombstones === 'delete' && upsert.length === 0)
      refuse('tombstones', 'delete needs upsert, which names the key');
  },

  preview(_, record) {
    if (record.data() !== null) objectOf(record);
    return record.json();
  },

  async start({ url: connectionString, ...options }, { name, log }) {
    const { default: pg } = await import('pg');
    const pool = new pg.Pool({
      ...{ connectionString, max: CONNECTIONS_MAX, keepAlive: true, fallback_application_name: 'callboard' },
      connectionTimeoutMillis: options.timeoutMs,
      // The server's own timeout comes first, unless the server is gone.
      query_timeout: options.timeoutMs + 1_000,
    });
    const onLost = ({ message }: Error): void => log.debug(`lost a connection: ${message}`);
    pool.on('error', onLost).on('connect', (client) => client.on('error', onLost));
    return {
      open: (partition) => PostgresWriter.open({ ...options, pool, connector: name }, partition),
      close: () => pool.end(),
    };
  },
});
