/** Reads the node's settings, and stores changes of the live ones in the metadata log. */

import { failed, ok, type Result } from '../../src/model/faults.ts';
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
import type { Task } from '../messaging/task.ts';
import { catalogStep, handlerOf, type RequestContext } from './request-context.ts';
import { submitSettings } from './retention-changes.ts';

const NO_SETTINGS = failed('UNAVAILABLE', 'this node has no settings');

export const settings = handlerOf(function* (context) {
  if (context.settings === undefined) return NO_SETTINGS;
  const reply = yield* catalogStep<'defaults'>(context, { type: 'defaults' });
  if (!reply.ok) return reply;
  const { altered } = reply.value;
  return ok({ call: 'settings', settings: withVersions(context, altered, context.settings.report(altered)) });
});

export const alterSettings = handlerOf(function* (context, request: RequestOf<'alterSettings'>) {
  const planned = context.settings?.plan(request.changes) ?? NO_SETTINGS;
  const plan = planned.ok ? withCondition(context, planned.value, request) : planned;
  if (!plan.ok) return plan;
  const altered = yield* alterDefaults(context, plan.value, request);
  if (!altered.ok) return altered;
  const { writes } = plan.value;
  if (request.validateOnly || writes.length === 0) return ok({ call: request.call });
  const written = yield* catalogStep(context, { type: 'writeDocuments', namespace: SETTINGS_DOCUMENTS, writes });
  return written.ok ? ok({ call: request.call }) : written;
});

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
function* alterDefaults(
  context: RequestContext,
  { defaults }: SettingsPlan,
  { validateOnly = false, undo, final, ifVersion }: RequestOf<'alterSettings'>,
): Task<Result<unknown>> {
  const alter = (scope: 'all' | 'node', changed: typeof defaults) =>
    submitSettings<'defaults'>(context, {
      type: 'alterDefaults',
      change: { scope, settings: changed, ...(ifVersion && scope === 'all' && { ifVersion }) },
      validateOnly,
      final,
      ...(undo && !undoEntry(context.metadata.documents, undo) && { undo }),
    });
  if (Object.keys(defaults).length === 0) return ok(null);
  const reply = yield* alter('all', defaults);
  // A value that a Kafka client has set for one broker would hide the new one.
  const hiding = reply.ok ? namesOf(reply.value.altered.node).filter((name) => name in defaults) : [];
  return hiding.length === 0 ? reply : yield* alter('node', Object.fromEntries(hiding.map((name) => [name, null])));
}
