/** How the controller marks the apps that have reached their limit on stored bytes. */
import test from 'ava';
import { APPS_MAX } from '../../../src/admin/apps/apps.ts';
import { enforceStorageLimits } from '../../../src/admin/apps/storage.ts';
import { type AdminHost, Broker } from '../../../src/admin/broker.ts';
import { APP_DOCUMENTS, appKey } from '../../../src/model/budgets/app.ts';
import { fullKey } from '../../../src/model/budgets/app-storage.ts';
import { Documents, type DocumentWrite } from '../../../src/model/metadata/documents.ts';

const names = Array.from({ length: APPS_MAX }, (_, index) => String(index).padStart(64, 'a'));
const usage = { storedBytes: 10, outcomeBytes: 0, complete: true, topics: [], contents: [], partitions: 1 };

const appWrite = (name: string, storedBytesMax: number): DocumentWrite => ({
  key: appKey(name),
  json: JSON.stringify({ name, state: 'ready', vhostTopic: `amqp.${name}`, partitionsMax: null, storedBytesMax }),
});

/** Enforces the limits of apps that are all full. `meanwhile` is written during the measurement. */
async function enforce(meanwhile: DocumentWrite[]) {
  const documents = new Documents();
  const write = (writes: DocumentWrite[]) => {
    const decided = documents.decide(APP_DOCUMENTS, writes);
    if (decided.ok) documents.apply(decided.value);
    return decided.ok ? { type: 'documentsWritten' } : { type: 'refused', fault: decided.fault };
  };
  write(names.map((name) => appWrite(name, usage.storedBytes)));
  const warned: string[] = [];
  let requests = 0;
  const ask = async (_node: number, _actor: string, message: { type: string; writes: DocumentWrite[] }) => {
    if (message.type === 'readDocuments') return { documents: documents.list(APP_DOCUMENTS) };
    if (message.type === 'writeDocuments') {
      requests++;
      return write(message.writes);
    }
    write(meanwhile);
    return { result: names.map(() => usage) };
  };
  const logger = { warn: ({ app }: { app: string }) => warned.push(app) };
  await enforceStorageLimits(new Broker({ settings: { node: 1 }, ask, logger } as unknown as AdminHost));
  const unmarked = names.filter((name) => documents.get(APP_DOCUMENTS, fullKey(name)) === undefined);
  return { requests, unmarked, warned };
}

test('apps that become full together are marked with one change', async (t) => {
  t.deepEqual(await enforce([]), { requests: 1, unmarked: [], warned: names.toSorted() });
});

test('an app whose limit is raised during a measurement is not marked, and the others are', async (t) => {
  const [raised = '', ...others] = names.toSorted();
  const { unmarked, warned } = await enforce([appWrite(raised, 1_000)]);
  t.deepEqual(unmarked, [raised]);
  t.deepEqual(warned, others);
});
