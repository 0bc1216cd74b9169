/** Reads the node's settings, and stores changes of the live ones in the metadata log. */

import { fault } from '../../src/model/faults.ts';
import { SETTINGS_DOCUMENTS, type SettingsPlan } from '../../src/model/metadata/live-settings.ts';
import { undoEntry } from '../../src/model/operations/undo.ts';
import { namesOf } from '../../src/model/topics/topic-defaults.ts';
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
      done({ call: 'settings', settings: settings.report(altered) }, NO_HOLDS),
    );
  else {
    const plan = settings.plan(asked.changes);
    if (!plan.ok) refuse(done, plan.fault);
    else
      alterDefaults(context, plan.value, asked, done, () =>
        store(context, asked.validateOnly ? [] : plan.value.writes, done),
      );
  }
}

/** Comes first, because only the catalog can validate topic defaults. */
function alterDefaults(
  context: RequestContext,
  { defaults: settings }: SettingsPlan,
  { validateOnly = false, undo }: RequestOf<'alterSettings'>,
  done: Done,
  then: () => void,
): void {
  const alter = (scope: 'all' | 'node', changed: typeof settings, next: (response: Defaults) => void): void =>
    changeSettings<'defaults'>(
      context,
      {
        type: 'alterDefaults',
        change: { scope, settings: changed },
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
