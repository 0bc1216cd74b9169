/** The tables of a PostgreSQL outbox, which the connector, the client and the command line share. */

import { utf8Bytes } from '../../base/text.ts';
import { MIB } from '../limits.ts';

export const OUTBOX_TABLE = 'callboard_outbox';
/** The row's id. It makes each record unique, and lets a consumer recognize the rows of a restored database. */
export const OUTBOX_ID_HEADER = 'callboard.outbox';
export const OUTBOX_ROW_BYTES_MAX = 8 * MIB;

const IDENTIFIER = String.raw`[\p{L}_][\p{L}\p{N}_$]*|"(?:[^"\p{Cc}]|"")+"`;
const TABLE = new RegExp(String.raw`^(?:(${IDENTIFIER})\.)?(${IDENTIFIER})$`, 'u');
/** PostgreSQL truncates a name to 63 bytes, and the suffixes need 8. */
const NAME_BYTES_MAX = 55;
export const OUTBOX_TABLE_HELP = `a name as in SQL, such as outbox or shop.outbox, of up to ${NAME_BYTES_MAX} bytes after the schema`;

/** Quoted for SQL. */
export interface OutboxTables {
  readonly rows: string;
  readonly batches: string;
  readonly owner: string;
}

const withoutQuotes = (name: string): string =>
  name.startsWith('"') ? name.slice(1, -1) : name.replace(/[A-Z]/g, (letter) => letter.toLowerCase());

/** Undefined if the name is invalid. */
export function outboxTablesOf(table: unknown): OutboxTables | undefined {
  const [, schema, name] = (typeof table === 'string' && TABLE.exec(table)) || [];
  if (name === undefined || utf8Bytes(withoutQuotes(name)) > NAME_BYTES_MAX) return undefined;
  const stem = `${schema === undefined ? '' : `"${withoutQuotes(schema)}".`}"${withoutQuotes(name)}`;
  return { rows: `${stem}"`, batches: `${stem}_batches"`, owner: `${stem}_owner"` };
}

export const outboxDefinition = ({ rows, batches, owner }: OutboxTables): string => `\
CREATE TABLE IF NOT EXISTS ${rows} (
  id           bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  topic        text NOT NULL, -- or the job's queue
  key          text,
  value        text,          -- for a job, its data as JSON
  key_bytes    bytea,         -- instead of key
  value_bytes  bytea,         -- instead of value
  headers      json,
  message_time timestamptz,   -- by default the time of the delivery
  job          text,          -- the job's name; NULL for a message
  job_id       text,
  run_at       timestamptz,
  priority     integer,
  attempts     integer,
  backoff      text,
  error        text,          -- why the row was set aside; NULL tries it again
  created_at   timestamptz NOT NULL DEFAULT now(),
  tx           xid8 NOT NULL DEFAULT pg_current_xact_id(),
  UNIQUE (tx, id),
  CONSTRAINT text_or_bytes CHECK (num_nonnulls(key, key_bytes) < 2 AND num_nonnulls(value, value_bytes) < 2),
  CONSTRAINT options_need_job CHECK (job IS NOT NULL OR num_nonnulls(job_id, run_at, priority, attempts, backoff) = 0),
  CONSTRAINT job_has_no_message_time CHECK (job IS NULL OR message_time IS NULL)
) WITH (vacuum_truncate = false);

-- Only the connector uses these: the rows that are on their way, and which connector reads the outbox.
CREATE TABLE IF NOT EXISTS ${batches} (
  id        uuid PRIMARY KEY,
  serial    bigint GENERATED ALWAYS AS IDENTITY,
  topic     text NOT NULL,
  partition integer NOT NULL,
  row_count integer NOT NULL,
  records   bytea NOT NULL
) WITH (vacuum_truncate = false);
ALTER TABLE ${batches} ALTER records SET STORAGE EXTERNAL;

CREATE TABLE IF NOT EXISTS ${owner} (
  one       boolean PRIMARY KEY DEFAULT true CHECK (one),
  cluster   text NOT NULL,
  connector text NOT NULL,
  token     uuid NOT NULL,
  seen_at   timestamptz NOT NULL DEFAULT now()
);`;
