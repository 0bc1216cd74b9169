/** The time budget of validation, for each way in which a schema can make a record costly. */
import test from 'ava';
import { crc32c } from '../../../src/client/checksum.ts';
import { BatchValidation, type FindProblem } from '../../../src/plugins/worker/batch-validation.ts';
import { BATCH_HEADER_BYTES } from '../../../src/records/batch.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import { Records } from '../../../src/records/record.ts';
import type { Validate } from '../../../src/schemas/formats/format.ts';
import { format as json } from '../../../src/schemas/formats/json.ts';
import { format as protobuf } from '../../../src/schemas/formats/protobuf.ts';

const BUDGET = { recordMs: 50, recordMsPerMib: 0, batchMs: 60_000 };
const CALL = { kind: 'intercept', topic: 't', fromPlugin: false, hasSchema: true, registryVersion: 0 } as const;
const BACKTRACKS = '^(a+)+$';
const ALMOST = `${'a'.repeat(50)}!`;

const times = <T>(count: number, make: (index: number) => T): T[] => Array.from({ length: count }, (_, at) => make(at));
const compileJson = (schema: object): Validate => json.compile({ text: JSON.stringify(schema), references: [] });
const encode = (value: unknown): Buffer => (Buffer.isBuffer(value) ? value : Buffer.from(JSON.stringify(value)));

async function rejections(validate: Validate, values: unknown[], budget = BUDGET, independent = true) {
  const builder = new BatchBuilder();
  for (const value of values) builder.add(0, null, encode(value));
  const batch = builder.finish(crc32c);
  const findProblem: FindProblem = ({ value }, failure) => {
    const reason = failure ?? validate(value as Buffer, false);
    return reason === null ? null : { reason, rejects: true };
  };
  const validation = new BatchValidation({ ...CALL, independent, rejected: [] }, findProblem, budget);
  let isDone = false;
  while (!isDone) isDone = await validation.takeTurn(new Records(batch, batch.subarray(BATCH_HEADER_BYTES)));
  return validation.rejections.map(([index, reason]) => `${index}: ${reason.split(';')[0]}`);
}

const doubling = times(50, (at) => [`d${at}`, { allOf: times(2, () => ({ $ref: `#/$defs/d${at + 1}` })) }]);
const COSTLY: Record<string, [schema: object, value: unknown]> = {
  pattern: [{ pattern: BACKTRACKS }, ALMOST],
  patternProperties: [{ patternProperties: { [BACKTRACKS]: false } }, { [ALMOST]: 1 }],
  format: [{ format: 'url' }, `http://${'a:'.repeat(200_000)} `],
  uniqueItems: [{ uniqueItems: true }, times(100_000, (at) => [at])],
  'references that double': [
    { items: { $ref: '#/$defs/d0' }, $defs: { ...Object.fromEntries(doubling), d50: { type: 'number' } } },
    [1],
  ],
};

for (const [name, [schema, value]] of Object.entries(COSTLY))
  test.serial(`only the costly record of a batch is rejected: ${name}`, async (t) => {
    t.deepEqual(await rejections(compileJson(schema), [1, value, 2]), ['1: validation took more than 50 ms']);
  });

test.serial('many Protobuf messages of a wide type have the same budget', async (t) => {
  const fields = times(5_000, (at) => `int32 f${at} = ${at + 2};`).join('');
  const validate = protobuf.compile({
    text: `syntax = "proto3"; message M { repeated M m = 1; ${fields} }`,
    references: [],
  });
  t.deepEqual(await rejections(validate, [Buffer.alloc(1_000_000, Buffer.of(0x0a, 0))]), [
    '0: validation took more than 50 ms',
  ]);
});

test.serial('a batch ends at its own budget, or at its first rejection if it is refused as a whole', async (t) => {
  const validate = compileJson({ pattern: BACKTRACKS });
  const values = times(100, () => ALMOST);
  const reasons = await rejections(validate, values, { ...BUDGET, batchMs: 200 });
  t.deepEqual([reasons.length, reasons.at(-1)], [100, '99: validating its batch took more than 200 ms']);
  t.is((await rejections(validate, values, BUDGET, false)).length, 1);
});

test.serial('time without the processor does not count against a record', async (t) => {
  const paused: Validate = () => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300);
    return null;
  };
  t.deepEqual(await rejections(paused, [1]), []);
});
