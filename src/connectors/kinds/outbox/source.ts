/** Delivers the rows that applications insert into a PostgreSQL table as messages and jobs, exactly once. */

import {
  OUTBOX_TABLE,
  OUTBOX_TABLE_HELP,
  type OutboxTables,
  outboxTablesOf,
} from '../../../model/components/outbox.ts';
import { matchesTopic } from '../../../model/components/plugins.ts';
import { writeRefusal } from '../../../model/mirror/link.ts';
import { type Parser, time } from '../../../settings/parsers.ts';
import { defineSource, optional, required, topicName } from '../../kind.ts';
import { Connections } from '../postgres/connections.ts';
import { checkPostgresUrl, postgresUrl } from '../postgres/url.ts';

const TOPICS_MAX = 99;
/** For the rounds, the count of the backlog, and the heartbeat or a retry. */
const CONNECTIONS_MAX = 3;

/** The status of a paused outbox waits this long for the count of its rows. */
const BACKLOG_MS_MAX = 2_000;

const topics: Parser<readonly string[]> = {
  allowed: `the topics and job queues that a row may name: a name, a prefix followed by *, or a list of up to ${TOPICS_MAX} of those`,
  parse: (given) => {
    const all = [given].flat().map(topicName(true).parse);
    return all.length > 0 && all.length <= TOPICS_MAX && !all.includes(undefined) ? (all as string[]) : undefined;
  },
};

/**
 * Whether the session has the timeout and READ COMMITTED, so that a statement needs no transaction around it.
 * A pooler such as PgBouncer refuses the startup parameter, or ignores it.
 */
async function hasSettings(pool: Connections, timeoutMs: number): Promise<boolean> {
  try {
    const { rows } = await pool.use((client) =>
      client.query(
        "SELECT setting, current_setting('transaction_isolation') AS isolation FROM pg_settings WHERE name = 'statement_timeout'",
      ),
    );
    return Number(rows[0].setting) === timeoutMs && rows[0].isolation === 'read committed';
  } catch (error) {
    if (/statement_timeout/.test((error as Error).message)) return false;
    throw error;
  }
}

export const outboxSource = defineSource({
  options: {
    url: required(postgresUrl),
    table: optional(
      { allowed: OUTBOX_TABLE_HELP, parse: outboxTablesOf },
      outboxTablesOf(OUTBOX_TABLE) as OutboxTables,
    ),
    topics: required(topics),
    pollMs: optional(time(1, 60_000), 10),
    timeoutMs: optional(time(100, 120_000), 30_000),
  },
  checkUrl: ({ url }) => checkPostgresUrl(url),
  choosesTopics: true,
  writes: ({ topics }) => topics,
  async backlog({ url, table }) {
    const { Tables } = await import('./tables.ts');
    const pool = await Connections.open(url, { max: 1, timeoutMs: BACKLOG_MS_MAX, onLost: () => undefined });
    try {
      return (await new Tables(pool, table, BACKLOG_MS_MAX).survey([])).backlog;
    } finally {
      await pool.close();
    }
  },
  async run({ url, table, topics, pollMs, timeoutMs }, context) {
    const [{ Relay }, { Tables }] = await Promise.all([import('./relay.ts'), import('./tables.ts')]);
    const onLost = ({ message }: Error): void => context.log.debug(`lost a connection: ${message}`);
    const open = (address: string) => Connections.open(address, { max: CONNECTIONS_MAX, timeoutMs, onLost });
    // Otherwise each retry would leave one more statement that waits for a lock.
    let pool = await open(`${url}${url.includes('?') ? '&' : '?'}statement_timeout=${timeoutMs}`);
    try {
      const isPrepared = await hasSettings(pool, timeoutMs);
      if (!isPrepared) pool = await pool.close().then(() => open(url));
      const tables = new Tables(pool, table, isPrepared ? undefined : timeoutMs);
      const own = (await context.direct.broker.topics()).filter(({ name }) => matchesTopic(topics, name));
      const refusals = own.flatMap((topic) => writeRefusal(topic) ?? []);
      // A standby site must leave the rows to the primary, even if it finds the table first.
      if (own.length > 0 && refusals.length === own.length) throw new Error(refusals[0]?.message);
      await tables.claim(await context.clusterId(), context.name, refusals.length === 0);
      await new Relay(context, tables, topics).run(pollMs);
    } finally {
      context.gauge('backlog', -1);
      await pool.close();
    }
  },
});
