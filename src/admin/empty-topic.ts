/** Deletes all records of a topic. The topic stays, with its settings, its consumers and its end offsets. */
import { CallboardError } from '../client/errors.ts';
import { mayBeOwned } from '../model/components/components.ts';
import { id, type Offset } from '../model/ids.ts';
import { droppedFor, handlesMessages, impactUnknown } from '../model/operations/dependents.ts';
import type { Impact } from '../model/operations/impact.ts';
import type { ReplyOf } from '../requests/request.ts';
import type { Broker } from './broker.ts';
import { sum } from './monitoring/collect.ts';
import type { Session } from './session.ts';

const NOTES = ['This cannot be undone.', 'Messages that arrive later, also delayed ones, are kept.'];

const faultsOf = ({ parts }: ReplyOf<'deleteRecords'>) => parts.flatMap((part) => ('fault' in part ? part.fault : []));

export async function emptyTopic(broker: Broker, session: Session, name: string, dryRun: boolean): Promise<Impact> {
  session.require('delete', { type: 'topic', name });
  const { topic, partitions } = await session.call({ call: 'describeTopic', name });
  const reports = partitions.map((report) => {
    if ('fault' in report) throw CallboardError.from(report.fault);
    return report;
  });
  const parts = reports.map(({ partition, end }) => ({ topic: topic.id, partition, before: end }));

  // Deleting the records before offset 0 changes nothing, but meets the same refusals as the real request.
  const nothing = parts.map((part) => ({ ...part, before: id<Offset>(0) }));
  const [refusal] = faultsOf(await broker.call({ call: 'deleteRecords', parts: nothing }));
  if (refusal !== undefined) throw CallboardError.from(refusal);
  // The partitions guard only a running component's state. This also refuses its inbox and its retries.
  if (mayBeOwned(name)) await session.call({ call: 'previewDeleteTopics', names: [name] });

  const { effects, notes } = await (await session.admin()).dependents('topic', name).then(
    ({ dependents, notes }) => ({
      effects: dependents.filter((one) => handlesMessages(one) || one.kind === 'dead letters').map(droppedFor),
      notes,
    }),
    impactUnknown,
  );
  if (!dryRun) {
    session.audit('deleteRecords', 'topic', name);
    // The native protocol does not have this request.
    const faults = faultsOf(await broker.call({ call: 'deleteRecords', parts }));
    const [first] = faults;
    if (first !== undefined) {
      const message = `${faults.length} of ${parts.length} partitions may not have been emptied: ${first.message}`;
      throw CallboardError.from({ ...first, message });
    }
  }
  return { deleted: sum(reports.map(({ begin, end }) => end - begin)), effects, notes: [...notes, ...NOTES] };
}
