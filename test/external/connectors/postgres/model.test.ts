/**
 * Writes random change streams, with bad records, outages and redrives, and compares the table and the counts with a
 * model. `POSTGRES_SEEDS=1-20` chooses the seeds. Any 18 in a row have each format with each kind of key, with a filter and without.
 */
import protobuf from 'protobufjs';
import { SeededRandom } from '../../../../runtime/simulated/random.ts';
import { avroRecord, server, start, withServer } from '../../../support/connectors/postgres/fixture.ts';
import { sized } from '../../../support/long.ts';

const [FIRST = 1, LAST = FIRST] = (process.env.POSTGRES_SEEDS ?? `1-${sized(3, 36)}`).split('-').map(Number);
const [ROUNDS, CHANGES_PER_ROUND, KEYS] = [sized(2, 5), 50, 25];
/** Doubles cannot tell the keys apart. */
const KEY_BASE = 2n ** 62n;
const COLUMNS = ['region', 'status', 'price', 'at', 'raw'] as const;
const PROTO = `syntax = "proto3"; import "google/protobuf/timestamp.proto";
  message Row { int64 id = 1; string region = 2; string status = 3; string price = 4; google.protobuf.Timestamp at = 5; bytes raw = 6; }`;
const PROTO_KEY = 'syntax = "proto3"; message Key { int64 id = 1; }';

/** Each flaw, the reason that its dead letter gives, and the SQL that mends the table for it. */
const FLAWS = {
  long: [/too long/, 'ALTER TABLE $ ALTER status TYPE text'],
  fine: [/rounded/, 'ALTER TABLE $ ALTER price TYPE numeric(30,3)'],
  poison: [/poisoned/, 'DROP TRIGGER IF EXISTS poison ON $'],
  garbage: [/not JSON|cannot be (decoded|read)/, undefined],
} as const;
const OUTAGES = [
  ['ALTER TABLE $ RENAME TO away', 'ALTER TABLE away RENAME TO $'],
  [
    "CREATE TRIGGER broken BEFORE INSERT OR UPDATE OR DELETE ON $ FOR EACH ROW EXECUTE FUNCTION fail('broken')",
    'DROP TRIGGER broken ON $',
  ],
] as const;

type Flaw = keyof typeof FLAWS;
type Values = { region: string; status?: string; price?: string; at?: Date; raw?: Buffer };

interface Change {
  readonly id: bigint;
  /** Null for a tombstone. */
  readonly values: Values | null;
  readonly flaw: Flaw | undefined;
}

/** The table is what the accepted changes make of it in the order in which they were first sent. */
class Model {
  readonly counts = { written: 0, filtered: 0, deadLetters: 0 };
  readonly mended = new Set<Flaw>();
  readonly dead = new Set<Change>();
  readonly letters: Flaw[] = [];
  readonly #log: Change[] = [];
  readonly #filters: boolean;
  /** A filter takes broken JSON for plain text, which does not match and deletes nothing. */
  readonly #dropsGarbage: boolean;

  constructor(filters: boolean, format: string) {
    this.#dropsGarbage = filters && format === 'JSON';
    this.#filters = filters;
  }

  send(change: Change): void {
    const isIgnored = this.#dropsGarbage && change.flaw === 'garbage';
    if (!isIgnored) this.#log.push(change);
    if (isIgnored || this.#isDropped(change)) this.counts.filtered++;
    else if (!this.#refuses(change)) this.counts.written++;
  }

  redrive(): void {
    for (const change of [...this.dead]) {
      this.dead.delete(change);
      const later = this.#log
        .slice(this.#log.indexOf(change) + 1)
        .filter((one) => one.id === change.id && !this.dead.has(one));
      const left = Object.keys(change.values ?? {}).filter((name) =>
        later.every((one) => one.values !== null && !this.#isDropped(one) && !(name in one.values)),
      );
      // The database never sees a status that is outdated.
      const isMoot = (change.flaw === 'long' || change.flaw === 'poison') && !left.includes('status');
      if (isMoot || !this.#refuses(change)) this.counts[left.length > 0 ? 'written' : 'filtered']++;
    }
  }

  rows(): unknown[][] {
    const rows = new Map<bigint, Values>();
    for (const change of this.#log.filter((one) => !this.dead.has(one)))
      if (change.values === null || this.#isDropped(change)) rows.delete(change.id);
      else rows.set(change.id, { ...rows.get(change.id), ...change.values });
    return [...rows].map(([id, row]) => [String(id), ...COLUMNS.map((name) => row[name] ?? null)]).sort();
  }

  #isDropped({ values, flaw }: Change): boolean {
    return this.#filters && flaw !== 'garbage' && values?.region === 'us';
  }

  #refuses(change: Change): boolean {
    if (change.flaw === undefined || this.mended.has(change.flaw)) return false;
    this.dead.add(change);
    this.letters.push(change.flaw);
    this.counts.deadLetters++;
    return true;
  }
}

function randomChange(random: SeededRandom, id: bigint, mayBePartial: boolean): Change {
  if (random.chance(0.15)) return { id, values: null, flaw: undefined };
  const flaw = random.chance(0.2) ? (Object.keys(FLAWS)[random.below(4)] as Flaw) : undefined;
  const values: Values = {
    region: random.chance(0.15) ? 'us' : 'eu',
    status: flaw === 'poison' ? flaw : `"ä\\${random.below(1_000)}${flaw === 'long' ? ' and more' : ''}`,
    price: `${KEY_BASE + BigInt(random.uint32())}.${10 + random.below(90)}${flaw === 'fine' ? 5 : 0}`,
    at: new Date(random.below(4e12) - 1e12),
    raw: Buffer.from(random.bytes(random.below(5))),
  };
  if (mayBePartial && flaw === undefined && random.chance(0.4))
    for (const name of ['status', 'price', 'at', 'raw'] as const) if (random.chance(0.5)) delete values[name];
  return { id, values, flaw };
}

function bigEndian(number: bigint): Buffer {
  return Buffer.from(number.toString(16).padStart(32, '0'), 'hex');
}

interface Encoder {
  key(id: bigint): Buffer | string;
  value(id: bigint, values: Values): Buffer | string;
}

const ENCODERS: Record<string, (started: Awaited<ReturnType<typeof start>>) => Promise<Encoder>> = {
  JSON: async () => ({
    key: (id) => `{"schema":{"type":"struct"},"payload":{"id":${id}}}`,
    value: (id, { price, raw, ...others }) =>
      `{"id":${id},${price ? `"price":${price},` : ''}${JSON.stringify({ ...others, raw: raw?.toString('base64') }).slice(1)}`,
  }),
  async Avro({ avroEncoder }) {
    const decimal = (scale: number) => ({ type: 'bytes', logicalType: 'decimal', precision: 30, scale });
    const at = { type: 'long', logicalType: 'timestamp-millis' };
    const key = await avroEncoder('keys', avroRecord('Key', { id: decimal(0) }));
    const value = await avroEncoder(
      'rows',
      avroRecord('Row', { id: decimal(0), region: 'string', status: 'string', price: decimal(3), at, raw: 'bytes' }),
    );
    return {
      key: (id) => key({ id: bigEndian(id) }),
      value: (id, row) =>
        value({
          ...row,
          id: bigEndian(id),
          price: bigEndian(BigInt(row.price?.replace('.', '') ?? 0)),
          at: Number(row.at),
        }),
    };
  },
  async Protobuf({ register }) {
    const encoderOf = async (name: string, text: string) => {
      const frame = await register(name, text, 'PROTOBUF');
      const root = protobuf.Root.fromJSON(protobuf.common.get('google/protobuf/timestamp.proto') ?? {});
      const type = protobuf.parse(text, root).root.lookupType(name);
      return (fields: object) => Buffer.concat([frame, Buffer.of(0), type.encode(type.fromObject(fields)).finish()]);
    };
    const [key, value] = [await encoderOf('Key', PROTO_KEY), await encoderOf('Row', PROTO)];
    return {
      key: (id) => key({ id: String(id) }),
      value(id, row) {
        const seconds = Math.floor(Number(row.at) / 1_000);
        return value({ ...row, id: String(id), at: { seconds, nanos: 1e6 * (Number(row.at) - 1_000 * seconds) } });
      },
    };
  },
};

for (let seed = FIRST; seed <= LAST; seed++) {
  const [format, encoderOf] = Object.entries(ENCODERS)[seed % 3] as [string, (typeof ENCODERS)[string]];
  const keys = ['text', 'encoded', 'mapped'][(seed + Math.floor((seed - 1) / 3)) % 3];
  const filters = seed % 2 === 1;
  withServer(
    `POSTGRES_SEEDS=${seed}: ${format} with ${keys} keys${filters ? ' and a filter' : ''} ends as the model does`,
    async (t) => {
      const [random, model, name] = [new SeededRandom(seed), new Model(filters, format), `stream${seed}`];
      const column = keys === 'mapped' ? 'code' : 'id';
      const sql = (text: string) => server.query(text.replaceAll('$', name));
      await sql(`CREATE TABLE $ (${column} bigint PRIMARY KEY, region text NOT NULL, status varchar(8), price numeric(30,2), at timestamptz, raw bytea);
      CREATE OR REPLACE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''%'', tg_argv[0] USING ERRCODE = ''U0001''; END';
      CREATE TRIGGER poison BEFORE INSERT OR UPDATE ON $ FOR EACH ROW WHEN (row_to_json(new) ->> 'status' = 'poison') EXECUTE FUNCTION fail('poisoned')`);
      const started = await start(
        t,
        name,
        { upsert: column, tombstones: 'delete' },
        {
          ...(filters && { where: "$.region = 'eu'" }),
          ...(keys === 'mapped' && {
            map: `{ "code": id, ${COLUMNS.map((one) => `"${one}": ${one}`)} }`,
            tombstoneKey: '{ "code": id }',
          }),
        },
      );
      const { admin, producer, counted, status, redrive, reasons } = started;
      await admin.createTopic(name, {
        partitions: 3,
        ...(seed % 4 > 1 && { settings: { engine: 'local', cleanup: 'compact' } }),
      });
      const encoder = await encoderOf(started);
      const send = (changes: readonly Change[]) =>
        producer.sendBatch(
          changes.map((change) => {
            const { id, values, flaw } = change;
            model.send(change);
            const value = values && Buffer.from(encoder.value(id, values));
            return {
              topic: name,
              key: keys === 'text' ? String(id) : encoder.key(id),
              value: value && flaw === 'garbage' ? value.subarray(0, 9) : value,
            };
          }),
        );
      const sendRound = () => {
        const ids = Array.from({ length: KEYS }, (_, index) => KEY_BASE + BigInt(index));
        return send(
          Array.from({ length: CHANGES_PER_ROUND }, () => {
            const index = random.below(ids.length);
            const change = randomChange(random, ids[index] as bigint, format === 'JSON');
            // A trigger does not see a row that the same statement replaces, so the counts would depend on the batches.
            if (change.flaw === 'poison') ids.splice(index, 1);
            return change;
          }),
        );
      };
      const compare = async (isSplitKnown = true): Promise<void> => {
        const { written, filtered, deadLetters } = model.counts;
        const seen = await counted(written + filtered + deadLetters);
        t.deepEqual(
          await sql(`SELECT ${column}, region, status, price::numeric(30,3), at, raw FROM $ ORDER BY 1`),
          model.rows(),
        );
        t.deepEqual([seen.written + seen.filtered, seen.deadLetters], [written + filtered, deadLetters]);
        if (isSplitKnown) t.is(seen.filtered, filtered);
      };
      const mend = async (flaw: Exclude<Flaw, 'garbage'>): Promise<void> => {
        await sql(FLAWS[flaw][1]);
        model.mended.add(flaw);
      };
      const mendable = ['long', 'fine', 'poison'] as const;

      for (let round = 0; round < ROUNDS; round++) {
        const outage = OUTAGES[random.below(2 * OUTAGES.length)];
        if (outage) await sql(outage[0]);
        await sendRound();
        if (outage) {
          await status(name, ({ state }) => state === 'retrying');
          await sql(outage[1]);
        }
        if (random.chance(0.5))
          await sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name LIKE 'callboard%'");
        await compare();
        if (model.dead.size === 0 || random.chance(0.6)) continue;
        await mend(mendable[random.below(3)] ?? 'long');
        model.redrive();
        await redrive();
        await compare();
      }
      // The last redrive races with new changes, which decides only whether a record counts as written or as outdated.
      for (const flaw of mendable) await mend(flaw);
      await admin.pauseConnector(name);
      model.redrive();
      await redrive();
      await sendRound();
      await admin.resumeConnector(name);
      await compare(false);
      const causes = (await reasons(model.letters.length)).map(
        (reason) => Object.entries(FLAWS).find(([, [pattern]]) => pattern.test(reason))?.[0] ?? reason,
      );
      t.deepEqual(causes.sort(), model.letters.sort());
    },
  );
}
