/** Reads the node's settings, and stores changes of the live ones in the metadata log. */
import { fault } from '../../src/model/faults.ts';
import { notSupported, supports } from '../../src/model/features.ts';
import { SETTINGS_DOCUMENTS, type SettingsPlan } from '../../src/model/live-settings.ts';
import { namesOf } from '../../src/model/topic-defaults.ts';
import type { AlterSettingsRequest, SettingsRequest } from '../../src/requests/settings.ts';
import { type CatalogRequest, type CatalogResponse, catalogAddress } from '../catalog/contract.ts';
import type { Numbered } from '../messaging/request-tracker.ts';
import { type Done, NO_HOLDS, RESPONSE_MS_MAX, type RequestContext, refuse } from './request-context.ts';

type Defaults = Extract<CatalogResponse, { readonly type: 'defaults' }>;

export function settingsCall(context: RequestContext, asked: SettingsRequest | AlterSettingsRequest, done: Done): void {
  const { settings, metadata } = context;
  if (settings === undefined) refuse(done, fault('UNAVAILABLE', 'this node has no settings'));
  else if (asked.call === 'settings')
    askCatalog<Defaults>(
      context,
      (request) => ({ type: 'defaults', request }),
      done,
      ({ altered }) => done({ call: 'settings', settings: settings.report(altered) }, NO_HOLDS),
    );
  else {
    const plan = settings.plan(asked.changes);
    if (!plan.ok) refuse(done, plan.fault);
    else if (plan.value.writes.some(({ json }) => json !== null) && !supports(metadata.cluster, 'liveSettings'))
      refuse(done, notSupported('liveSettings', 'INVALID_SETTING'));
    else
      alterDefaults(context, plan.value, asked.validateOnly, done, () =>
        store(context, asked.validateOnly ? [] : plan.value.writes, done),
      );
  }
}

/** Comes first, because only the catalog can validate topic defaults. */
function alterDefaults(
  context: RequestContext,
  { defaults: settings }: SettingsPlan,
  validateOnly: boolean,
  done: Done,
  then: () => void,
): void {
  const alter = (scope: 'all' | 'node', changed: typeof settings, next: (response: Defaults) => void): void =>
    askCatalog(
      context,
      (request) => ({ type: 'alterDefaults', request, change: { scope, settings: changed }, validateOnly }),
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
  else askCatalog(context, (request) => ({ type: 'writeDocuments', request, namespace, writes }), done, respond);
}

function askCatalog<Response extends CatalogResponse & Numbered>(
  context: RequestContext,
  message: (request: number) => CatalogRequest & Numbered,
  done: Done,
  then: (response: Response) => void,
): void {
  context.tracker.ask<CatalogRequest, Response>(
    catalogAddress(context.node),
    message,
    (response) => (response.type === 'refused' ? refuse(done, response.fault) : then(response as Response)),
    context.monotonic() + RESPONSE_MS_MAX,
  );
}
