/** Reads the node's settings, and stores changes of the live ones in the metadata log. */

import { failed, fault, ok, type Result } from '../../src/model/faults.ts';
import { supports } from '../../src/model/features.ts';
import {
  SETTINGS_DOCUMENTS,
  type SettingsPlan,
  type SettingValue,
  topicDefaultOf,
} from '../../src/model/metadata/live-settings.ts';
import {
  CONDITION_UNSUPPORTED,
  defaultVersion,
  documentVersion,
  versionConflict,
} from '../../src/model/metadata/versions.ts';
import { undoEntry } from '../../src/model/operations/undo.ts';
import { type AlteredDefaults, namesOf } from '../../src/model/topics/topic-defaults.ts';
import type { RequestOf } from '../../src/requests/request.ts';
import type { CatalogReply } from '../messaging/ask-catalog.ts';
import { askCatalogOrRefuse, type Done, NO_HOLDS, type RequestContext, refuse } from './request-context.ts';
import { changeSettings } from './retention-changes.ts';

type Defaults = CatalogReply<'defaults'>;

export function settingsCall(
  context: RequestContext,
  asked: RequestOf<'settings'> | RequestOf<'alterSettings'>,
  done: Done,
): void {
  const { settings } = context;
  if (settings === undefined) refuse(done, fault('UNAVAILABLE', 'this node has no settings'));
  else if (asked.call === 'settings')
    askCatalogOrRefuse<'defaults'>(context, { type: 'defaults' }, done, ({ altered }) =>
      done({ call: 'settings', settings: withVersions(context, altered, settings.report(altered)) }, NO_HOLDS),
    );
  else {
    const planned = settings.plan(asked.changes);
    const plan = planned.ok ? withCondition(context, planned.value, asked) : planned;
    if (!plan.ok) refuse(done, plan.fault);
    else
      alterDefaults(context, plan.value, asked, done, () =>
        store(context, asked.validateOnly ? [] : plan.value.writes, done),
      );
  }
}

function withVersions({ metadata }: RequestContext, altered: AlteredDefaults, values: SettingValue[]): SettingValue[] {
  if (!supports(metadata.cluster, 'conditions')) return values;
  return values.map((value) => {
    const name = topicDefaultOf(value.key);
    const document = metadata.documents.get(SETTINGS_DOCUMENTS, value.key);
    return { ...value, version: name === null ? documentVersion(document) : defaultVersion(altered, name) };
  });
}

/** Makes the write of a document conditional. The catalog compares the version of a topic default itself. */
function withCondition(
  { metadata }: RequestContext,
  plan: SettingsPlan,
  { changes, ifVersion }: RequestOf<'alterSettings'>,
): Result<SettingsPlan> {
  if (ifVersion === undefined) return ok(plan);
  if (changes.length !== 1) return failed('INVALID_REQUEST', `ifVersion needs one change, got ${changes.length}`);
  if (!supports(metadata.cluster, 'conditions')) return { ok: false, fault: CONDITION_UNSUPPORTED };
  const [write] = plan.writes;
  if (write === undefined) return ok(plan);
  const document = metadata.documents.get(SETTINGS_DOCUMENTS, write.key);
  const conflict = versionConflict(write.key, documentVersion(document), ifVersion);
  if (conflict !== null) return { ok: false, fault: conflict };
  return ok({ ...plan, writes: [{ ...write, ifVersion: document?.version ?? 0 }] });
}

/** Comes first, because only the catalog can validate topic defaults. */
function alterDefaults(
  context: RequestContext,
  { defaults: settings }: SettingsPlan,
  { validateOnly = false, undo, ifVersion }: RequestOf<'alterSettings'>,
  done: Done,
  then: () => void,
): void {
  const alter = (scope: 'all' | 'node', changed: typeof settings, next: (response: Defaults) => void): void =>
    changeSettings<'defaults'>(
      context,
      {
        type: 'alterDefaults',
        change: { scope, settings: changed, ...(ifVersion && scope === 'all' && { ifVersion }) },
        validateOnly,
        ...(undo && !undoEntry(context.metadata.documents, undo) && { undo }),
      },
      done,
      next,
    );
  if (Object.keys(settings).length === 0) then();
  else
    alter('all', settings, ({ altered }) => {
      // A value that a Kafka client has set for one broker would hide the new one.
      const hiding = namesOf(altered.node).filter((name) => name in settings);
      if (hiding.length === 0) then();
      else alter('node', Object.fromEntries(hiding.map((name) => [name, null])), then);
    });
}

function store(context: RequestContext, writes: SettingsPlan['writes'], done: Done): void {
  const respond = (): void => done({ call: 'alterSettings' }, NO_HOLDS);
  const namespace = SETTINGS_DOCUMENTS;
  if (writes.length === 0) respond();
  else askCatalogOrRefuse(context, { type: 'writeDocuments', namespace, writes }, done, respond);
}
