/** The `schemas` section. A version with an id keeps it, because stored messages name their schema by id. */
import { isDeepStrictEqual } from 'node:util';
import { KIB } from '../../model/limits.ts';
import type { DocumentWrite } from '../../model/metadata/documents.ts';
import { COMPATIBILITY_LEVELS, SCHEMA_TYPES, type Schema } from '../../model/metadata/schemas.ts';
import {
  checkSchema,
  deleteVersions,
  incompatibilities,
  pinned,
  register,
  type Workspace,
} from '../../schemas/changes.ts';
import { Fingerprints } from '../../schemas/fingerprints.ts';
import { documentWrite, type Registry, RegistryError, splitKey } from '../../schemas/registry.ts';
import { resourceOf, visibilityOf } from '../schemas/visibility.ts';
import type { Entry } from './entry.ts';
import { type Change, compact, differences, isExported, type Plan, type Section } from './plan.ts';

const ID_MAX = 2 ** 31 - 1;
const SUBJECT_CHARS_MAX = 500;
const SCHEMA_CHARS_MAX = 256 * KIB;
/** Half of what one change of the metadata may hold. */
const WRITE_CHARS = 250 * KIB;
const WRITE_OVERHEAD_CHARS = 100;

/** Applies writes to the plan's copy of the registry. */
export function record(registry: Registry, writes: readonly DocumentWrite[]): void {
  registry.apply({
    version: registry.version + 1,
    documents: writes.flatMap(({ key, json }) => (json === null ? [] : { key, json, version: 0 })),
    deleted: writes.flatMap(({ key, json }) => (json === null ? key : [])),
  });
}

const subjectsOf = (registry: Registry, withDeleted: boolean): string[] => [
  ...new Set(registry.allVersions(withDeleted).map(({ subject }) => subject)),
];

function schemaOf({ type, schema, references }: Record<'type' | 'schema' | 'references', Entry>): Schema {
  // An Avro or JSON schema can be written in YAML.
  const text = schema.given && typeof schema.value === 'object' ? JSON.stringify(schema.value) : schema.text();
  if (text.length > SCHEMA_CHARS_MAX) schema.refuse(`has more than ${SCHEMA_CHARS_MAX} characters`);
  return {
    schemaType: type.choice(SCHEMA_TYPES, 'AVRO'),
    schema: text.trim(),
    references: references.items().map((item) => {
      const { name, subject, version } = item.fields('name', 'subject', 'version');
      return { name: name.text(), subject: subject.text(), version: version.integer(1, ID_MAX) };
    }),
  };
}

class Planner {
  readonly changes: Change[] = [];
  /** The last write of each document. */
  readonly writes = new Map<string, DocumentWrite>();
  readonly #plan: Plan;
  readonly #workspace: Workspace;
  readonly #lastId: number;
  /** The versions that the caller may refer to. */
  readonly #visible: Registry;
  /** Run once all versions with ids are in place, because they may reference each other. */
  readonly #checks: (() => Promise<void>)[] = [];
  readonly #registrations: (() => Promise<void>)[] = [];

  constructor(plan: Plan, run: Workspace['run'], visible: Registry) {
    this.#visible = visible;
    this.#plan = plan;
    this.#workspace = { registry: plan.registry, fingerprints: new Fingerprints(), run };
    this.#lastId = plan.registry.lastId;
  }

  #write(writes: readonly DocumentWrite[]): void {
    record(this.#plan.registry, writes);
    for (const write of writes) this.writes.set(write.key, write);
  }

  /** @param subject empty for the default. */
  compatibility(entry: Entry, subject: string): void {
    const before = this.#plan.registry.get('compatibility', subject);
    const level = entry.given ? entry.choice(COMPATIBILITY_LEVELS) : this.#plan.prunesAt(subject) ? undefined : before;
    if (level === before) return;
    this.#write([documentWrite('compatibility', subject, level ?? null)]);
    const details = differences({ compatibility: before }, { compatibility: level });
    this.changes.push({ action: 'change', kind: 'schema', name: subject || '(default)', details });
  }

  version(item: Entry, subject: string, existed: boolean): void {
    const fields = item.fields('version', 'id', 'type', 'schema', 'references', 'deleted');
    const schema = schemaOf(fields);
    if (fields.id.given || fields.version.given || fields.deleted.given) {
      if (this.#plan.app !== undefined)
        item.refuse('only an administrator can choose ids, which all apps share; leave out id, version and deleted');
      const version = { version: fields.version.integer(1, ID_MAX), id: fields.id.integer(1, ID_MAX) };
      this.#import(
        item,
        subject,
        schema,
        { ...version, ...(fields.deleted.flag(false) && { deleted: true }) },
        existed,
      );
      return;
    }
    this.#registrations.push(async () => {
      const { registry } = this.#workspace;
      for (const { subject, version } of schema.references)
        await item.check(() => this.#visible.find(subject, version));
      const { result, writes } = await item.check(() => register(this.#workspace, subject, pinned(registry, schema)));
      if (writes.length === 0) return;
      this.#write(writes);
      this.#added(subject, result);
    });
  }

  #added(subject: string, { version, id }: { version: number; id: number }): void {
    // Equal schemas share an id, which would tell an app what another has registered.
    const details = [this.#plan.app === undefined ? `version ${version}, id ${id}` : `version ${version}`];
    this.changes.push({ action: 'create', kind: 'schema', name: subject, details });
  }

  #import(
    item: Entry,
    subject: string,
    schema: Schema,
    added: { version: number; id: number; deleted?: true },
    existed: boolean,
  ): void {
    const { registry } = this.#workspace;
    const { version, id } = added;
    const history = registry.history(subject, true);
    const stored = registry.get('schema', id);
    const remedy = 'leave out id and version to register it as a new one';
    if (
      stored === undefined
        ? id <= this.#lastId
        : !isDeepStrictEqual({ ...stored, schema: stored.schema.trim() }, schema)
    )
      item.refuse(`id ${id} belongs or belonged to another schema; ${remedy}`);
    const same = history.find((one) => one.version === version);
    if (same?.id === id && same.deleted === added.deleted) return;
    if (same?.id === id)
      item.refuse(`version ${version} is ${same.deleted ? '' : 'not '}deleted here, and a file cannot change that`);
    if (history.some((one) => one.version >= version))
      item.refuse(`the subject already has version ${version} or a later one; ${remedy}`);
    const live = registry.history(subject);
    this.#write([
      ...(stored
        ? []
        : [documentWrite('schema', id, schema), documentWrite('lastId', '', Math.max(id, registry.lastId))]),
      documentWrite('subject', subject, [...history, added]),
    ]);
    this.#added(subject, added);
    this.#checks.push(() =>
      item.check(async () => {
        this.#checkReferences(item, id, schema);
        await checkSchema(this.#workspace, schema);
        // The history of a new subject was checked under the rules of its time.
        const [reason] =
          existed && !added.deleted ? await incompatibilities(this.#workspace, subject, schema, live) : [];
        if (reason !== undefined)
          item.refuse(`the schema is not ${registry.compatibility(subject)} compatible: ${reason}`);
      }),
    );
  }

  /** Ids fall along every chain of references, so there is no cycle. */
  #checkReferences(item: Entry, id: number, { references }: Schema, seen = new Set<number>()): void {
    const { registry } = this.#workspace;
    for (const { subject, version } of references) {
      const referenced = registry.find(subject, version, true).id;
      if (referenced >= id) item.refuse(`schema ${id} references schema ${referenced}, which must have a lower id`);
      if (!seen.has(referenced))
        this.#checkReferences(item, referenced, registry.schema(referenced), seen.add(referenced));
    }
  }

  async finish(): Promise<void> {
    for (const check of this.#checks) await this.#plan.attempt(check);
    if (this.#plan.problems.length === 0) for (const add of this.#registrations) await this.#plan.attempt(add);
  }
}

/** Schemas go first, by id and each part with its highest id, so that an interrupted run can be repeated. */
async function store({ api, session }: Plan, planned: readonly DocumentWrite[], plannedOn: number): Promise<void> {
  const idOf = ({ key }: DocumentWrite): number => (splitKey(key)[0] === 'schema' ? Number(splitKey(key)[1]) : 0);
  const rank = (write: DocumentWrite): number => idOf(write) || ID_MAX + 1;
  const pending = planned.filter(({ key }) => splitKey(key)[0] !== 'lastId').sort((a, b) => rank(a) - rank(b));
  for (let expected = plannedOn; pending.length > 0; expected++) {
    let chars = 0;
    const over = pending.findIndex(({ key, json }) => {
      chars += key.length + (json?.length ?? 0) + WRITE_OVERHEAD_CHARS;
      return chars > WRITE_CHARS;
    });
    const part = pending.splice(0, over < 0 ? pending.length : Math.max(1, over));
    await api.schemas.change(session.principal, ({ registry }) => {
      if (registry.version !== expected) throw new RegistryError('storeFailed', 'the registry was changed meanwhile');
      const lastId = part.reduce((highest, write) => Math.max(highest, idOf(write)), registry.lastId);
      return { result: null, writes: [...part, documentWrite('lastId', '', lastId)] };
    });
  }
}

function planRemovals(entry: Entry, plan: Plan, listed: ReadonlySet<string>): Promise<void> {
  const { api, session, registry } = plan;
  const newest = (subject: string): number => Math.max(...registry.history(subject).map(({ id }) => id));
  const pruned = subjectsOf(registry, false).filter((subject) => !listed.has(subject) && plan.covers(subject));
  // A subject that another owner uses stays, with those that it references, so that no team blocks another's file.
  const usersOf = (subject: string): string[] => [
    ...registry.topicsBoundTo(subject),
    ...registry
      .history(subject)
      .flatMap(({ version }) => registry.referencedBy(subject, version))
      .flatMap((id) => registry.usesOf(id).map((use) => use.subject)),
  ];
  const isSpared = (subject: string, seen: Set<string>): boolean =>
    usersOf(subject).some(
      (user) => !plan.covers(user) || (pruned.includes(user) && !seen.has(user) && isSpared(user, seen.add(user))),
    );
  return entry.check(() => {
    for (const subject of pruned.sort((a, b) => newest(b) - newest(a))) {
      if (isSpared(subject, new Set())) continue;
      record(registry, deleteVersions(registry, subject, null, false).writes);
      plan.add('delete', 'schema', subject, ['its ids stay readable'], async () => {
        await api.schemas.change(session.principal, (now) => deleteVersions(now.registry, subject, null, false));
        session.audit('deleteSchema', 'subject', subject);
      });
    }
  });
}

export const schemas: Section = {
  async read(cluster) {
    const registry = await cluster.api.schemas.read();
    // An app cannot choose ids, so its file has neither those nor the deleted versions that only keep theirs.
    const withIds = cluster.app === undefined;
    const names = subjectsOf(registry, withIds).filter((name) => isExported(cluster, name));
    const subjects = names.map((name) => {
      const versions = registry.history(name, withIds).map(({ version, id, deleted }) => {
        const { schemaType: type, references, schema } = registry.schema(id);
        const fields = { ...(withIds && { version, id, deleted }), type, references, schema: schema.trim() };
        return compact(fields, { type: 'AVRO' });
      });
      return compact({ name, compatibility: registry.get('compatibility', name), versions });
    });
    return compact({ compatibility: withIds ? registry.get('compatibility', '') : undefined, subjects });
  },

  async plan(entry, plan) {
    const fields = entry.fields('compatibility', 'subjects');
    const { api, session, registry } = plan;
    const plannedOn = registry.version;
    const { visible } = await visibilityOf(api.broker, session, registry);
    const planner = new Planner(plan, (await api.schemas.workspaceOf(session.principal)).run, visible);
    if (plan.app !== undefined && fields.compatibility.given)
      fields.compatibility.refuse("is the default of all apps; give each of the app's subjects its own");
    planner.compatibility(fields.compatibility, '');
    const listed = await plan.each(fields.subjects, async (item, claim) => {
      const { name, compatibility, versions } = item.fields('name', 'compatibility', 'versions');
      const subject = name.text();
      claim(subject);
      if (!/^\P{Cc}+$/u.test(subject) || subject.length > SUBJECT_CHARS_MAX)
        name.refuse(`must have 1 to ${SUBJECT_CHARS_MAX} characters and no control characters`);
      await plan.requireOwn(name, resourceOf(subject).name);
      const existed = registry.history(subject).length > 0;
      if (versions.items().length === 0 && !existed) versions.refuse('must list at least one schema');
      planner.compatibility(compatibility, subject);
      for (const version of versions.items()) planner.version(version, subject, existed);
    });
    await planner.finish();
    const { changes, writes } = planner;
    if (changes.length > 0)
      plan.steps.push({
        changes,
        async run() {
          await store(plan, [...writes.values()], plannedOn);
          for (const { name, details } of changes) session.audit('applySchema', 'subject', name, details);
        },
      });
    plan.onPrune(() => planRemovals(fields.subjects, plan, listed));
  },
};
