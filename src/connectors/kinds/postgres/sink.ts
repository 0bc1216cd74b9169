/** Inserts or upserts records as the rows of a PostgreSQL table. */
import { integer, matching, oneOf, type Parser, time } from '../../../settings/parsers.ts';
import { defineSink, optional, required } from '../../kind.ts';
import { Connections } from './connections.ts';
import { objectTextOf, type RowOptions } from './rows.ts';
import { checkPostgresUrl, postgresUrl } from './url.ts';
import { PostgresWriter } from './writer.ts';

/** One for each partition that is read at a time. */
const CONNECTIONS_MAX = 8;
const IDENTIFIER = String.raw`(?:[\p{L}_][\p{L}\p{N}_$]*|"(?:[^"\0]|"")+")`;
const TABLE = new RegExp(String.raw`^${IDENTIFIER}(?:\.${IDENTIFIER})?$`, 'u');

const table = matching(`a name as in SQL, such as alarms, plant.alarms or '"Alarm Log"'`, (given) => TABLE.test(given));
const columns: Parser<readonly string[]> = {
  allowed: 'a column name, or a list of different ones',
  parse: (given) => {
    const names = [given].flat();
    const isValid = names.length > 0 && names.every((name) => typeof name === 'string' && name !== '');
    return isValid && new Set(names).size === names.length ? (names as string[]) : undefined;
  },
};

const treatment = oneOf('refuse', 'skip', 'delete');

const tombstonesOf = (options: {
  tombstones: RowOptions['tombstones'] | undefined;
  format: string;
}): RowOptions['tombstones'] => options.tombstones ?? (options.format === 'debezium' ? 'delete' : 'refuse');

export const postgresSink = defineSink({
  options: {
    url: required(postgresUrl),
    table: required(table),
    upsert: optional(columns, []),
    format: optional(oneOf('rows', 'debezium'), 'rows'),
    tombstones: optional(treatment),
    formerKeys: optional(oneOf('delete', 'keep')),
    truncates: optional(treatment, 'refuse'),
    inexact: optional(oneOf('refuse', 'allow'), 'refuse'),
    redriveDays: optional(integer(0, 3_650), 7),
    unknownFields: optional(oneOf('refuse', 'ignore'), 'refuse'),
    timeoutMs: optional(time(100, 120_000), 30_000),
  },
  // For the dead letters, which are then stored once too.
  commits: 'transactions',
  deletes: (options) => tombstonesOf(options) === 'delete',
  takesTombstoneKey: (options) => tombstonesOf(options) === 'delete',

  checkUrl: ({ url }) => checkPostgresUrl(url),
  check({ upsert, tombstones, truncates, format, formerKeys }, refuse) {
    if (formerKeys === 'delete' && upsert.length === 0)
      refuse('formerKeys', 'delete needs upsert, which names the key');
    if (tombstones === 'delete' && upsert.length === 0)
      refuse('tombstones', 'delete needs upsert, which names the key');
    if (format === 'debezium' && upsert.length === 0) refuse('format', 'debezium needs upsert, which names the key');
    if (format !== 'debezium' && truncates !== 'refuse') refuse('truncates', 'needs format: debezium');
  },

  preview: (_, record) => objectTextOf(record),

  async start({ url, ...options }, connector) {
    const pool = await Connections.open(url, {
      max: CONNECTIONS_MAX,
      timeoutMs: options.timeoutMs,
      onLost: ({ message }) => connector.log.debug(`lost a connection: ${message}`),
    });
    const database = {
      ...options,
      tombstones: tombstonesOf(options),
      pool,
      connector,
      precedent: {},
      seenTopics: new Set<string>(),
    };
    return {
      open: (partition) => PostgresWriter.open(database, partition),
      close: () => pool.close(),
    };
  },
});
