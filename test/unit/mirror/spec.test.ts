/** A mirror's options and patterns, and the translation of the source's configs. */
import test from 'ava';
import fc from 'fast-check';
import { translateConfigs } from '../../../actors/mirror/kafka/administration.ts';
import {
  MIRROR_ACTIONS,
  matchesGlob,
  optionsWithoutSecrets,
  parseMirrorOptions,
  selectsTopic,
} from '../../../src/model/mirror/spec.ts';
import { seedOf } from '../../support/seeds.ts';

const SEEDED = { seed: seedOf(1), numRuns: 500 };
const textOf = (...letters: string[]) => fc.string({ unit: fc.constantFrom(...letters), maxLength: 7 });

test('a pattern matches what its regular expression does', (t) => {
  const property = fc.property(textOf('a', 'b', '*', '?'), textOf('a', 'b', '*'), (pattern, name) => {
    t.is(matchesGlob(pattern, name), new RegExp(`^${pattern.replaceAll('?', '.').replaceAll('*', '.*')}$`).test(name));
  });
  fc.assert(property, SEEDED);
});

test('only a pattern with a leading underscore selects such a topic, and none an internal one', (t) => {
  const names = ['orders', 'orders.old', '_schemas', '__consumer_offsets', '__callboard_x'];
  const selected = (spec: object) => names.filter((name) => selectsTopic(spec, name));
  t.deepEqual(selected({ exclude: ['*.old'] }), ['orders']);
  t.deepEqual(selected({ topics: ['_*'] }), ['_schemas']);
});

test('invalid options name their field', (t) => {
  const from = ['kafka:9092'];
  for (const [options, message] of [
    [{}, /from is missing/],
    [{ from: ['kafka'] }, /from has "kafka"; expected host:port/],
    [{ from, topics: [] }, /topics must be a list of 1/],
    [{ from, topics: ['^a.+$'] }, /topics has/],
    [{ from, topics: ['__consumer_offsets'] }, /not internal/],
    [{ from, rate: 1 }, /"rate" is unknown/],
    [{ from, bytesPerSecond: 5 }, /bytesPerSecond must be 0 or/],
    [{ from, sasl: { user: 'me' } }, /sasl.password is missing/],
    [{ from, tls: { ca: 'ca.pem' } }, /tls.ca must be PEM/],
    [{ from, tls: { ca: '' } }, /tls.ca must be PEM/],
    [{ from, tls: { key: '-----BEGIN ' } }, /must be given together/],
    [{ from, tls: { rejectUnauthorized: false } }, /"tls.rejectUnauthorized" is unknown/],
    [{ from, ssl: true }, /"ssl" is unknown/],
    [{ from: ['SASL_SSL://kafka:9093'] }, /expected host:port/],
    [{ from: ['me:secret@kafka:9093'] }, /^from has(?!.*secret)/],
    [{ from, sasl: { user: 'me', password: 'secret', mechanism: 'GSSAPI' } }, /sasl.mechanism must be/],
    [{ from, schemas: { url: 'http://me:secret@registry' } }, /^schemas.url must be(?!.*secret)/],
  ] as const) {
    const parsed = parseMirrorOptions('create', JSON.stringify(options));
    t.regex(parsed.ok ? '' : parsed.fault.message, message);
  }
});

test('no options make the parser throw, and the audit log gets no secret', (t) => {
  const property = fc.property(
    fc.constantFrom(...MIRROR_ACTIONS),
    fc.constantFrom('from', 'topics', 'sasl'),
    fc.jsonValue(),
    (action, name, value) => {
      t.notThrows(() =>
        [value, { [name]: value }].map((options) => parseMirrorOptions(action, JSON.stringify(options))),
      );
    },
  );
  fc.assert(property, SEEDED);
  for (const sasl of [
    { user: 'me', password: 'secret' },
    { user: 'me', pasword: 'secret' },
  ])
    t.notRegex(optionsWithoutSecrets('create', JSON.stringify({ from: ['kafka:9092'], sasl })), /secret/);
});

test("inherited configs are copied too, and a topic's own that are not get a note", (t) => {
  const { settings, notes } = translateConfigs([
    { name: 'retention.ms', value: '-1', configSource: 4 },
    { name: 'cleanup.policy', value: 'delete,compact', configSource: 1 },
    { name: 'segment.ms', value: '10', configSource: 1 },
    { name: 'remote.storage.enable', value: 'true', configSource: 1 },
    { name: 'preallocate', value: 'false', configSource: 5 },
  ]);
  t.deepEqual(settings, { retentionMs: -1, cleanup: 'compact,delete', segmentMs: 1_000 });
  t.deepEqual(notes, ['segment.ms="10" takes effect as 1000', 'remote.storage.enable="true" is not copied']);
});
