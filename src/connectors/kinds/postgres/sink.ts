/** Inserts or upserts records as the rows of a PostgreSQL table. */
import { oneOf, type Parser, time } from '../../../settings/parsers.ts';
import { defineSink, optional, required } from '../../kind.ts';
import { Connections, postgresUrl } from './connections.ts';
import { objectOf } from './rows.ts';
import { PostgresWriter } from './writer.ts';

/** One for each partition that is read at a time. */
const CONNECTIONS_MAX = 8;
const IDENTIFIER = String.raw`(?:[\p{L}_][\p{L}\p{N}_$]*|"(?:[^"\0]|"")+")`;
const TABLE = new RegExp(String.raw`^${IDENTIFIER}(?:\.${IDENTIFIER})?$`, 'u');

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
    url: required(postgresUrl),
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

  async start({ url, ...options }, { name, log }) {
    const pool = await Connections.open(url, {
      max: CONNECTIONS_MAX,
      timeoutMs: options.timeoutMs,
      onLost: ({ message }) => log.debug(`lost a connection: ${message}`),
    });
    return {
      open: (partition) => PostgresWriter.open({ ...options, pool, connector: name }, partition),
      close: () => pool.close(),
    };
  },
});
