/** Creates, changes and deletes mirrors. A definition is stored only after the source has accepted it. */

import { formatHostPort } from '../../../src/base/host-port.ts';
import { someOf } from '../../../src/base/text.ts';
import { fault } from '../../../src/model/faults.ts';
import { type DocumentWrite, ERASE_HISTORY } from '../../../src/model/metadata/documents.ts';
import {
  type Mirror,
  type MirrorSecrets,
  mirrorDocumentsUnder,
  mirrorKeys,
  mirrorNamed,
  mirrorsOf,
  selectionOf,
} from '../../../src/model/mirror/documents.ts';
import { isReadOnly, isStateTopic, MIRROR_DOCUMENTS } from '../../../src/model/mirror/link.ts';
import { MIRROR_MECHANISMS, MIRRORS_MAX, type MirrorOptions, type MirrorSpec } from '../../../src/model/mirror/spec.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../messaging/task.ts';
import { freshUuid } from '../../uuid.ts';
import { attempt, MirrorError, type MirrorHost, refusal, sourceError } from '../host.ts';
import { sourceRules } from '../kafka/administration.ts';
import { LoginRefused } from '../kafka/login.ts';
import { Source, type SourceTopic } from '../kafka/source.ts';
import { SchemaCopy } from '../schemas/copy.ts';
import { lossesOf, type Replaced } from '../state/losses.ts';
import { claimRules } from './acls.ts';
import { inheritedSpec } from './inheritance.ts';
import type { Run } from './runs.ts';
import { planTopics, type TopicPlan } from './topics.ts';

const LOOPBACK = /^(localhost|127\.[\d.]+|\[::1\]):/;
const REASONS_SHOWN = 5;
const LOSSES_SHOWN = 20;

interface Contact {
  readonly source: Source;
  readonly described: ReadonlyMap<string, SourceTopic>;
  /** With the mechanism that the source has accepted. */
  readonly secrets: MirrorSecrets;
}

interface Validated {
  readonly mirror: Mirror;
  /** The local topics that a new mirror replaces. */
  readonly reversals: TopicPlan['reversals'];
  /** What a reversal has taken over from the first mirror. */
  readonly notes: readonly string[];
  /** The first mirror copied this cluster's ACL rules. */
  readonly hadRules: boolean;
}

export function* contact(
  host: MirrorHost,
  from: readonly string[],
  given: MirrorSecrets,
  cluster: string | null,
): Task<Contact> {
  const { sasl, tls } = given;
  const isPrivate = tls !== undefined || from.every((address) => LOOPBACK.test(address));
  let candidates = sasl?.mechanism ? [sasl.mechanism] : MIRROR_MECHANISMS.filter((one) => one !== 'PLAIN' || isPrivate);
  let refused: LoginRefused | undefined;
  for (let mechanism = candidates.shift(); mechanism !== undefined; mechanism = candidates.shift()) {
    const secrets = { ...given, ...(sasl && { sasl: { ...sasl, mechanism } }) };
    const source = new Source(host, from, () => secrets, cluster);
    const described = yield* attempt(source.topics(null));
    // A tunnel on loopback may lead to brokers that advertise their own addresses.
    const isExposed =
      mechanism === 'PLAIN' &&
      !sasl?.mechanism &&
      tls === undefined &&
      [...source.brokers.values()].some((broker) => !LOOPBACK.test(formatHostPort(broker.host, broker.port)));
    if (!(described instanceof MirrorError) && !isExposed) return { source, described, secrets };
    source.close();
    if (isExposed)
      throw refusal(
        'the source accepts only PLAIN, which would send the password to its advertised brokers without TLS',
        'Connect with TLS, or permit this with --source-mechanism PLAIN.',
      );
    if (!(described instanceof LoginRefused)) throw described;
    const { offered } = described;
    if (refused === undefined || offered === null) refused = described;
    if (offered !== null) candidates = candidates.filter((one) => offered.includes(one));
  }
  throw refused;
}

/** Checks everything that would keep the mirror from working, and returns it as it is to be stored. */
function* validated(
  host: MirrorHost,
  draft: Mirror,
  given: MirrorSecrets,
  isNew: boolean,
  skipSchemas = false,
): Task<Validated> {
  const { source, described, secrets } = yield* contact(host, draft.from, given, isNew ? null : draft.cluster);
  try {
    if (source.cluster === host.cluster)
      throw refusal(
        `${someOf(draft.from)} is this cluster`,
        'A mirror copies another cluster; check --from and --server.',
      );
    const decidesSchemas = skipSchemas || secrets.schemas !== undefined;
    const inherited =
      isNew && draft.reverses ? yield* inheritedSpec(host, source, described, draft, decidesSchemas) : null;
    const mirror: Mirror = {
      ...draft,
      ...inherited?.spec,
      cluster: source.cluster ?? '',
      hasTls: secrets.tls !== undefined,
      mechanism: secrets.sasl?.mechanism ?? null,
      schemasUrl: secrets.schemas?.url ?? null,
      secrets: host.tools.keyring.seal(JSON.stringify(secrets), draft.id),
    };
    if (mirror.topics?.length === 0)
      throw refusal(
        'the source has no topic that was promoted from this cluster',
        'Run "mirror reverse" on the old source, with --from naming the side that was promoted.',
      );
    // The brokers' advertised addresses may be unreachable from here, although the bootstrap address is not.
    const reached = yield* host.map([...source.brokers.keys()], (broker) => attempt(source.connection(broker)));
    if (reached.every((one) => one instanceof MirrorError))
      throw sourceError(`the source advertises brokers that cannot be reached: ${reached[0]?.message}`);
    const reversals = isNew ? yield* checkTopics(host, source, mirror, described, inherited?.required) : [];
    if (mirror.acls) yield* sourceRules(source);
    const schemas = secrets.schemas && new SchemaCopy(host, mirror, secrets.schemas);
    if (schemas) yield* reversals.length > 0 ? schemas.checkIds() : schemas.source.subjects();
    return { mirror, reversals, notes: inherited?.notes ?? [], hadRules: inherited?.hadRules ?? false };
  } finally {
    source.close();
  }
}

/** @param required if set, the conflict of another topic is left for the status to report. */
function* checkTopics(
  host: MirrorHost,
  source: Source,
  mirror: Mirror,
  described: Contact['described'],
  required: readonly string[] | undefined,
): Task<TopicPlan['reversals']> {
  const { follows, reversals, ...plan } = yield* planTopics(host, source, mirror, described);
  const problems = plan.problems.filter(
    ({ cause, topic }) => cause !== 'conflict' || topic === undefined || (required?.includes(topic) ?? true),
  );
  if (problems.length > 0) {
    const reasons = [...new Set(problems.map(({ message }) => message))].map((reason) => {
      const names = problems.flatMap(({ topic, message }) => (message === reason && topic) || []);
      return names.length > 0 ? `topic ${someOf(names)}: ${reason}` : reason;
    });
    const message = reasons.slice(0, REASONS_SHOWN).join('; ');
    const isConflict = problems.every(({ cause }) => cause === 'conflict');
    const remedy = isConflict ? 'delete them here' : "check the login's rights at the source";
    const hint = `Nothing was changed. Leave such topics out with --exclude, or ${remedy}.`;
    throw new MirrorError({ ...fault(isConflict ? 'TOPIC_EXISTS' : 'INVALID_REQUEST', message), hint });
  }
  yield* checkLosses(host, mirror, reversals);
  // Listing a topic takes a lesser right than reading it.
  const names = [...follows, ...reversals.map(({ step }) => step)].map(({ name }) => name);
  yield* host.map(names, function* (name) {
    const topicPartition = described.get(name)?.partitions[0];
    if (topicPartition === undefined) return;
    const limits = { waitMs: 0, bytesMax: 1, partitionBytesMax: 1 };
    const parts = yield* attempt(
      source.fetch(topicPartition.leader, [{ ...topicPartition, offset: Number.MAX_SAFE_INTEGER }], limits),
    );
    const error = parts instanceof MirrorError ? null : parts[0]?.error;
    if (error?.includes('AUTHORIZATION'))
      throw sourceError(`the login may not read topic ${name} at the source (${error})`);
  });
  return reversals;
}

export function* checkLosses(host: MirrorHost, { discard }: Mirror, replaced: readonly Replaced[]): Task {
  const losses = discard ? [] : yield* lossesOf(host, replaced);
  if (losses.length > 0)
    throw refusal(
      `the reverse would destroy what the promoted side never got: ${someOf(losses, LOSSES_SHOWN)}`,
      'Send what still matters to the promoted side; "callboard scheduled list" shows delayed messages. Then reverse with --discard.',
    );
}

/** The write fails if the mirror has changed since this call. */
export function storing(host: MirrorHost, name: string): (mirror: Mirror) => DocumentWrite {
  const key = mirrorKeys.mirror(name);
  const ifVersion = host.metadata.documents.get(MIRROR_DOCUMENTS, key)?.version ?? 0;
  return (mirror) => ({ key, json: JSON.stringify(mirror), ifVersion });
}

function checkCreation({ metadata: { documents } }: MirrorHost, name: string): void {
  if (mirrorNamed(documents, name) !== undefined)
    throw refusal(`the mirror ${name} exists`, 'Choose another name, or change it with "callboard mirror alter".');
  if (mirrorsOf(documents).length >= MIRRORS_MAX)
    throw refusal(`the limit of ${MIRRORS_MAX} mirrors is reached`, 'Delete a mirror that has been promoted.');
}

/** Changes nothing. `create` stores the mirror. */
export function* planMirror(
  host: MirrorHost,
  run: Run,
  name: string,
  spec: Omit<MirrorOptions['reverse'], 'dryRun'>,
  origin: Pick<Mirror, 'reverses' | 'runAs'>,
): Task<Pick<Validated, 'reversals' | 'notes'> & { create(): Task }> {
  checkCreation(host, name);
  const { tls, sasl, schemas, skipSchemas, ...plain } = spec;
  const write = storing(host, name);
  const draft: Mirror = {
    ...{ name, id: freshUuid(host.context.random), createdAt: Math.floor(host.context.now()), state: 'copying' },
    ...{ ...plain, ...origin, cluster: '', hasTls: false, mechanism: null, schemasUrl: null, secrets: '' },
  };
  run.proceed('connecting to the source');
  const { mirror, reversals, notes, hadRules } = yield* validated(
    host,
    draft,
    { ...(tls && { tls }), ...(sasl && { sasl }), ...(schemas && { schemas }) },
    true,
    skipSchemas,
  );
  function* store(): Task {
    // Other mirrors may have been created while the source was checked.
    checkCreation(host, name);
    yield* run.commit();
    if (mirror.acls && hadRules)
      yield* claimRules(
        host,
        mirror,
        reversals.map(({ topic }) => topic.name),
      );
    yield* host.write([write(mirror)]);
  }
  return { reversals, notes, create: () => host.creations.run(store()) };
}

export function* alterMirror(host: MirrorHost, run: Run, before: Mirror, change: Partial<MirrorSpec>): Task {
  const { tls, sasl, schemas, ...plain } = change;
  const write = storing(host, before.name);
  const draft = { ...before, ...plain };
  if (!(tls ?? sasl ?? schemas ?? plain.from ?? plain.acls)) return yield* host.write([write(draft)]);
  if (plain.from !== undefined && before.mechanism !== null && sasl === undefined)
    throw refusal('new addresses need the login again', 'The stored password is never sent to other addresses.');
  const secrets = {
    ...host.secretsOf(before),
    ...(tls && { tls }),
    ...(sasl && { sasl }),
    ...(schemas && { schemas }),
  };
  run.proceed('connecting to the source');
  const { mirror } = yield* validated(host, draft, secrets, false);
  yield* run.commit();
  yield* host.write([write(mirror), ERASE_HISTORY]);
}

export function* setState(host: MirrorHost, mirror: Mirror, state: Mirror['state']): Task {
  if (mirror.state === 'promoted' && state !== 'promoted')
    throw refusal(
      `the mirror ${mirror.name} has been promoted`,
      'Its topics are writable, and it copies nothing any more. "callboard mirror resume --rewind" takes the promotion back.',
    );
  if (mirror.state !== state) yield* host.write([storing(host, mirror.name)({ ...mirror, state })]);
}

/** A stopped partition is tried again, and stops again if its cause remains. */
export function* resumeMirror(host: MirrorHost, mirror: Mirror, { skipMissing }: MirrorOptions['resume']): Task {
  yield* setState(host, mirror, 'copying');
  yield* host.write(
    mirrorDocumentsUnder(host.metadata.documents, `${mirror.id}/stop/`).map(({ key, json }) => ({
      key,
      json:
        skipMissing && ['overtaken', 'skip'].includes(JSON.parse(json).cause)
          ? JSON.stringify({ cause: 'skip' })
          : null,
    })),
  );
}

const unpromotedOf = (host: MirrorHost, mirror: Mirror): Topic[] =>
  host
    .topicsOf(mirror)
    .filter((topic) => isReadOnly(topic.mirror) && !isStateTopic(topic.name) && !topic.mirror.replaces);

/** Returns the names of the topics that are not promoted, and throws unless the options say what becomes of them. */
export function checkDeletion(host: MirrorHost, mirror: Mirror, options: MirrorOptions['delete']): string[] {
  const names = unpromotedOf(host, mirror).flatMap((topic) => (topic.mirror?.state === 'aside' ? [] : topic.name));
  if (names.length > 0 && options.topics === undefined)
    throw refusal(
      `the mirror ${mirror.name} has topics that are not promoted: ${someOf(names)}`,
      'Promote them first, or add --keep-topics to make them writable as they are, or --delete-topics.',
    );
  const guarded =
    options.topics === 'delete' ? names.filter((name) => host.metadata.topic(name)?.settings.protected) : [];
  if (guarded.length > 0)
    throw refusal(
      `the mirror ${mirror.name} has protected topics: ${someOf(guarded)}`,
      'Pause the mirror, and run "callboard topic alter NAME --set protected=false" first.',
    );
  return names;
}

/** The old source may still ask for it, in a reversal. Those of earlier mirrors go once their topics have. */
function* keepSelection(host: MirrorHost, mirror: Mirror): Task {
  const { documents } = host.metadata;
  const used = new Set([...host.client.topics.all()].map((topic) => mirrorKeys.selection(topic.mirror?.id)));
  const key = mirrorKeys.selection(mirror.id);
  const unused = mirrorDocumentsUnder(documents, mirrorKeys.selection()).filter((one) => !used.has(one.key));
  yield* host.write([
    ...unused.map((one) => ({ key: one.key, json: null })),
    ...(used.has(key) ? [{ key, json: JSON.stringify({ ...selectionOf(documents, mirror), hasEnded: true }) }] : []),
  ]);
}

export function* deleteMirror(
  host: MirrorHost,
  mirror: Mirror,
  options: MirrorOptions['delete'],
  state: { remove(): Task },
): Task<{ topics: string[] }> {
  checkDeletion(host, mirror, options);
  if (mirror.state === 'copying') yield* setState(host, mirror, 'paused');
  const topics = unpromotedOf(host, mirror);
  yield* host.map(topics, ({ id: topic, mirror: link }) => {
    const isCopy = link?.state === 'copying';
    if (isCopy && options.topics === 'delete') return host.changeTopic({ action: 'remove', topic, mirror: mirror.id });
    return host.setLink(mirror.id, topic, isCopy ? { ...link, state: 'promoted' } : null);
  });
  yield* state.remove();
  yield* keepSelection(host, mirror);
  const keys = mirrorDocumentsUnder(host.metadata.documents, `${mirror.id}/`).map(({ key }) => key);
  yield* host.write([...[...keys, mirrorKeys.mirror(mirror.name)].map((key) => ({ key, json: null })), ERASE_HISTORY]);
  return { topics: topics.map(({ name }) => name) };
}
