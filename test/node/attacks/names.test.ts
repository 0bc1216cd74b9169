/** Names that are special to JavaScript, file systems or terminals are rejected or treated as ordinary names. */

import { readdirSync } from 'node:fs';
import test from 'ava';
import { calls } from '../../../src/protocols/native/calls.ts';
import type { NativeCallName } from '../../../src/requests/request.ts';
import { codeOf, type Fields, partsOf, RawClient } from '../../support/attacks/raw-client.ts';
import { attacks, SMALL, targetOf } from '../../support/attacks/target.ts';

const target = targetOf(test);

/** Built-in property names, which are valid topic and group names. */
const PROTOTYPE = [
  '__proto__',
  'constructor',
  'prototype',
  'toString',
  'valueOf',
  'hasOwnProperty',
  '__defineGetter__',
];
const FORBIDDEN = [
  '',
  '.',
  '..',
  '../x',
  '..\\x',
  '/etc/passwd',
  'a/../../b',
  'a\0b',
  'a\nb',
  'a b',
  '%2e%2e%2f',
  'x'.repeat(250),
  'x'.repeat(10_000),
  '\u202etxt',
  '\ud800',
  'ｔｏｐｉｃ',
  '$(reboot)',
];

const FORBIDDEN_TO_KAFKA = ['', 'a\0b', 'a\nb', 'x'.repeat(10_000), '\ud800'];

/** Builds the request fields of each call that takes a topic name. */
const withTopic: Readonly<Partial<Record<NativeCallName, (name: unknown) => Fields>>> = {
  createTopic: (name) => ({ name, settings: {} }),
  alterTopic: (name) => ({ name, settings: {} }),
  deleteTopic: (name) => ({ name }),
  describeTopic: (name) => ({ name }),
  resolve: (name) => ({ names: [name], create: true }),
  heartbeat: (name) => ({ group: 'g', member: 'm', epoch: 0, topics: [name], waitMs: 0 }),
};
const withGroup: Readonly<Partial<Record<NativeCallName, (name: unknown) => Fields>>> = {
  heartbeat: (group) => ({ group, member: 'm', epoch: 0, topics: [], waitMs: 0 }),
  commit: (group) => ({ group, member: '', epoch: -1, offsets: [] }),
};
/** These also reach the groups of Kafka's clients, which may have any printable name. */
const withAnyGroup: typeof withGroup = {
  committed: (group) => ({ group }),
  describeGroup: (group) => ({ group }),
  resetGroup: (group) => ({ group, places: [], dryRun: false }),
  deleteGroup: (group) => ({ group }),
};

test.serial(
  'invalid names are rejected in every call',
  attacks(target, SMALL, async (t, { port }) => {
    const client = await RawClient.greeted(port);
    for (const table of [withTopic, withGroup, withAnyGroup]) {
      for (const [call, fieldsOf] of Object.entries(table)) {
        for (const name of table === withAnyGroup ? FORBIDDEN_TO_KAFKA : FORBIDDEN) {
          const response = await client.request(call as NativeCallName, fieldsOf(name));
          t.is(codeOf(response), 'INVALID_NAME', `${call} of ${JSON.stringify(name).slice(0, 40)}`);
        }
        for (const name of [0, null, true, [], {}, ['orders']])
          t.regex(codeOf(await client.request(call as NativeCallName, fieldsOf(name))), /^INVALID_(NAME|REQUEST)$/);
      }
    }
    await client.close();
  }),
);

test.serial(
  'Object.prototype names work as topic names',
  attacks(target, SMALL, async (t, { port, node }) => {
    const client = await RawClient.greeted(port, '__proto__');
    for (const name of PROTOTYPE) {
      t.is(codeOf(await client.request('describeTopic', { name })), 'UNKNOWN_TOPIC', name);
      t.is(codeOf(await client.request('deleteTopic', { name })), 'UNKNOWN_TOPIC', name);
      const created = await client.request('createTopic', { name, partitions: 1, settings: {} });
      t.is((created.fields.topic as Fields | undefined)?.name, name, codeOf(created));
      t.is(codeOf(await client.request('createTopic', { name, settings: {} })), 'TOPIC_EXISTS');
    }
    const { fields } = await client.request('topics', {});
    const names = (fields.topics as readonly Fields[]).map((topic) => topic.name);
    for (const name of PROTOTYPE) t.is(names.filter((one) => one === name).length, 1, name);
    for (const name of PROTOTYPE) t.is(codeOf(await client.request('deleteTopic', { name })), '', name);
    const folders = readdirSync(node.data, { recursive: true, encoding: 'utf8' });
    t.false(
      folders.some((path) => PROTOTYPE.some((name) => path.includes(name))),
      'paths use ids instead of names',
    );
    await client.close();
  }),
);

test.serial(
  'Object.prototype names work as group, member, instance and client ids',
  attacks(target, SMALL, async (t, { port }) => {
    for (const name of PROTOTYPE) {
      const client = await RawClient.greeted(port, name);
      const join = { group: name, member: name, instance: name, epoch: 0, topics: [name, 'honest'], waitMs: 0 };
      t.is(codeOf(await client.request('describeGroup', { group: name })), 'UNKNOWN_GROUP', name);
      const joined = await client.request('heartbeat', join);
      t.is(joined.fields.member, name, codeOf(joined));
      const { members } = (await client.request('describeGroup', { group: name })).fields as { members: Fields[] };
      t.deepEqual(
        members.map(({ member, instance, client }) => [member, instance, client]),
        [[name, name, name]],
      );
      const commit = { group: name, member: name, epoch: joined.fields.epoch, offsets: [] };
      t.is(codeOf(await client.request('commit', commit)), '', 'committed');
      const left = await client.request('heartbeat', { group: name, member: name, epoch: -1, waitMs: 0 });
      t.is(codeOf(left), '', 'left');
      t.regex(codeOf(await client.request('deleteGroup', { group: name })), /^(UNKNOWN_GROUP)?$/);
      await client.close();
    }
  }),
);

test.serial(
  'Object.prototype names are rejected as field and setting keys',
  attacks(target, SMALL, async (t, { port }) => {
    const client = await RawClient.greeted(port);
    for (const key of ['__proto__', 'constructor', 'toString']) {
      for (const call of Object.keys(calls) as NativeCallName[]) {
        const kept = client.ended ? await RawClient.greeted(port) : client;
        const fields = Object.defineProperty({}, key, { value: { polluted: true }, enumerable: true });
        const code = await Promise.race([kept.request(call, fields).then(codeOf), kept.closed.then(() => 'closed')]);
        t.regex(code, /^(INVALID_REQUEST|INVALID_NAME|BAD_FRAME|closed)$/, `${call} with ${key}`);
        if (kept !== client) await kept.close();
      }
      const settings = Object.defineProperty({}, key, { value: 1, enumerable: true });
      const asked = await RawClient.greeted(port);
      const made = asked.request('createTopic', { name: 'polluted', settings }).then(codeOf);
      t.regex(await Promise.race([made, asked.closed.then(() => 'closed')]), /^(INVALID_SETTING|BAD_FRAME|closed)$/);
      await asked.close();
    }
    await client.close();
  }),
);

test.serial(
  'ids with control characters, lone surrogates or excessive length are rejected',
  attacks(target, SMALL, async (t, { port }) => {
    const client = await RawClient.greeted(port);
    for (const id of ['', '\0', 'a\u001b[2Jb', '\ud800', 'x'.repeat(256), 'x'.repeat(10_000)]) {
      for (const field of ['member', 'instance']) {
        const fields = { group: 'g', member: 'm', epoch: 0, topics: [], waitMs: 0, [field]: id };
        t.is(codeOf(await client.request('heartbeat', fields)), 'INVALID_REQUEST', `${field} ${JSON.stringify(id)}`);
      }
    }
    await client.close();
  }),
);

test.serial(
  'unknown topic, partition and session ids are rejected individually',
  attacks(target, SMALL, async (t, { port }) => {
    const client = await RawClient.greeted(port);
    const places = [0, 1, 15, 16, 17, 0xffff_ffff, Number.MAX_SAFE_INTEGER].flatMap((topic) =>
      [0, 1, 9_999].map((partition) => ({ topic, partition })),
    );
    const internal = places.filter(({ topic, partition }) => topic !== 1 || partition > 0);
    const offsets = await client.request('offsets', { parts: internal.map((place) => ({ ...place, at: 'end' })) });
    for (const part of partsOf(offsets)) t.regex(codeOf(part), /^UNKNOWN_(TOPIC|PARTITION)$/);
    const add = internal.map((place) => ({ ...place, offset: 0, bytesMax: 1 }));
    const fetched = await client.request('fetch', { session: 0, add, drop: [], bytesMin: 0, bytesMax: 1, waitMs: 0 });
    for (const part of partsOf(fetched)) t.regex(codeOf(part), /^UNKNOWN_(TOPIC|PARTITION)$/);
    for (const bad of [-1, 0.5, Number.NaN, 2 ** 53, '0', null]) {
      const parts = [{ topic: bad, partition: 0, at: 'end' }];
      t.is(codeOf(await client.request('offsets', { parts })), 'INVALID_REQUEST', String(bad));
    }
    const unknown = { session: 99, add: [], drop: [], bytesMin: 0, bytesMax: 1, waitMs: 0 };
    t.is(codeOf(await client.request('fetch', unknown)), 'INVALID_REQUEST');
    await client.close();
  }),
);
