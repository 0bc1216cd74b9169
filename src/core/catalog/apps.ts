/** Holds clients' changes of topics to the limits of their apps. Mirrors and restores are exempt, but count. */

import type { Allowance } from '../../model/access/access.ts';
import { SSO_USER } from '../../model/access/principal.ts';
import {
  findApp,
  isNamedAfterApp,
  isOutcomeTopic,
  mqttTopicOf,
  outcomesText,
  ownerNameOf,
  takenByApp,
} from '../../model/budgets/app.ts';
import { mayBeOwned } from '../../model/components/components.ts';
import { type Fault, fault } from '../../model/faults.ts';
import { RESULT_PARTITIONS, resultsTopicOf } from '../../model/queues/job.ts';
import type { Topic } from '../../model/topics/topic.ts';
import type { Catalog } from './catalog.ts';
import type { CatalogChange } from './decide.ts';

/** People and administrators may create such a topic on purpose. Another program does so for a consumer group of that name. */
const isOtherClient = (creator: Allowance | undefined, app: string): boolean =>
  creator !== undefined && creator.share < 1 && creator.user !== app && !creator.user.startsWith(SSO_USER);

/** The partitions that a results topic must have count as one in the reserve. */
const reserveOf = (topic: string, partitions: number): number =>
  topic.endsWith(resultsTopicOf('')) ? Math.max(1, partitions + 1 - Object.keys(RESULT_PARTITIONS).length) : partitions;

/**
 * @param change only the admin server and plugins set `ignoresAppLimit`, for which no protocol has a field.
 * @param after the topic as the change would leave it.
 */
export function checkAppChange(
  catalog: Catalog,
  change: CatalogChange & { readonly ignoresAppLimit?: boolean },
  after: Topic,
): Fault | null {
  const { documents } = catalog.shared;
  const app = findApp(documents, ownerNameOf(documents, after.name));
  if (app === undefined || app.state === 'deleting') return null;
  const before = catalog.topic(after.name);
  const isForMqtt = (topic?: Topic): boolean =>
    topic?.name === mqttTopicOf(app.name) && topic.settings.mqttPrefix === app.name;
  // Its messages would go to the shared topic, where no limit counts them.
  if (isForMqtt(before) && (change.type === 'remove' || !isForMqtt(after)))
    return fault(
      'INVALID_REQUEST',
      `topic ${after.name} stores the MQTT messages of app ${app.name}, so it cannot be deleted or get another mqttPrefix`,
    );
  if (
    change.type === 'create' &&
    before === undefined &&
    isNamedAfterApp(after.name) &&
    isOtherClient(change.allowance, app.name)
  )
    return takenByApp(app.name);
  const added = after.partitions.length - (before?.partitions.length ?? 0);
  if (added <= 0 || app.partitionsMax === null || change.ignoresAppLimit) return null;
  let all = 0;
  let outcomes = 0;
  let ofOutcomes = 0;
  for (const { name, partitions } of catalog.topics()) {
    if (!(name.includes(app.name) || mayBeOwned(name)) || ownerNameOf(documents, name) !== app.name) continue;
    all += partitions.length;
    if (!isOutcomeTopic(name)) continue;
    outcomes += reserveOf(name, partitions.length);
    ofOutcomes += partitions.length;
  }
  const hasReserve = before === undefined && isOutcomeTopic(after.name) && reserveOf(after.name, added) === 1;
  if ((hasReserve ? outcomes + 1 : all + added) <= app.partitionsMax) return null;
  const hasJobs = ofOutcomes > 0 || after.settings.keyIndex;
  return {
    ...fault(
      'INVALID_REQUEST',
      `app ${app.name} would exceed its partitionsMax of ${app.partitionsMax}: it has ${all}, and ${after.name} needs ${added} more${hasJobs ? outcomesText(ofOutcomes) : ''}`,
    ),
    hint: 'Delete topics, use fewer partitions, or raise the limit with "callboard app alter".',
    overShare: true,
  };
}
