/** One PostgreSQL server for a test file, and connectors that write to it. */
import test, { type ExecutionContext } from 'ava';
import avro from 'avsc';
import { apiClient } from '../../http.ts';
import { missing, needs } from '../../optional.ts';
import { Postgres } from '../../postgres.ts';
import { startConnectors } from '../harness.ts';

export const withServer = needs('postgres').serial;
export let server: Postgres;
// AVA runs no hook of a file whose tests are all skipped, so a server that started on import would never be stopped.
test.before(async () => {
  if (missing('postgres') === null) server = await Postgres.start();
});
test.after.always(() => server?.[Symbol.asyncDispose]());

/** The connector, its topic and its table are all named `name`. */
export async function start(t: ExecutionContext, name: string, options: object, rule: object = {}) {
  const started = await startConnectors(t, {
    [name]: {
      from: { topic: name },
      backoff: '50ms',
      ...rule,
      to: { postgres: { url: server.url, table: name, ...options } },
    },
  });
  const api = apiClient(`http://127.0.0.1:${started.node.admin.port}`);
  /** Returns the start of a value in Confluent's wire format. */
  const register = async (subject: string, schema: string, schemaType = 'AVRO'): Promise<Buffer> =>
    Buffer.of(0, 0, 0, 0, (await api(`POST /../../registry/subjects/${subject}/versions`, { schema, schemaType })).id);
  return {
    ...started,
    register,
    /** Sends each row under its message key, and a tombstone for a key alone. */
    put: (...changes: [key: string, row?: object][]) =>
      started.producer.sendBatch(
        changes.map(([key, row]) => ({ topic: name, key, value: row ? JSON.stringify(row) : null })),
      ),
    async avroEncoder(subject: string, schema: object): Promise<(value: unknown) => Buffer> {
      const [frame, type] = [
        await register(subject, JSON.stringify(schema)),
        avro.Type.forSchema(schema as avro.Schema),
      ];
      return (value) => Buffer.concat([frame, type.toBuffer(value)]);
    },
    redrive: () => api(`POST /dead-letters/plugin.connector-${name}/redrive`, { limit: 1_000 }),
    /** Waits until this many messages are accounted for. */
    counted: (count: number) =>
      started.status(name, ({ written, filtered, deadLetters }) => written + filtered + deadLetters >= count),
    reasons: async (count: number) =>
      (await started.deadLetters(name, count)).map((letter) => letter.header('dlq.error') ?? ''),
  };
}

export const urlOf = (user: string): string => `postgres://${user}:secret-word@127.0.0.1:${server.port}/postgres`;
export const createUser = (user: string, table: string): string =>
  `CREATE USER ${user} PASSWORD 'secret-word'; GRANT pg_read_all_data TO ${user}; GRANT ALL ON SCHEMA ${user} TO ${user}; GRANT ALL ON ${table} TO ${user}`;

export const avroRecord = (name: string, fields: Readonly<Record<string, unknown>>): object => ({
  ...{ type: 'record', name },
  fields: Object.entries(fields).map(([field, type]) => ({ name: field, type })),
});

export const trigger = (table: string, when: string, body: string): string =>
  `CREATE OR REPLACE FUNCTION ${table}_check() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN ${body}; RETURN coalesce(new, old); END $$;
    CREATE TRIGGER checks ${when} ON ${table} FOR EACH ROW EXECUTE FUNCTION ${table}_check()`;
