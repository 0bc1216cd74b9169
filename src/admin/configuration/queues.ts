/** The `queues` section: native queues. Kafka's share groups belong to their consumers, like consumer groups. */

import type { QueueDescription } from '../../client/index.ts';
import { defaultsOf } from '../../client/queue/settings-change.ts';
import { protectedQueue } from '../../model/operations/protection.ts';
import { showBackoff } from '../../model/queues/backoff.ts';
import { keepSettingIn } from '../../model/queues/kept-jobs.ts';
import { deadLetterTopicOf, needsIndex, retryTopicOf, WHOLE_BACKLOG } from '../../model/queues/named-queue.ts';
import type { QueueSettings } from '../../model/queues/queue.ts';
import { queueLosses } from '../../model/queues/queue-losses.ts';
import { readQueueSetting } from '../../model/queues/queue-setting-text.ts';
import { mergeQueueSettings } from '../../model/queues/queue-settings.ts';
import { checkName, isCompacted, type Topic } from '../../model/topics/topic.ts';
import type { Entry } from './entry.ts';
import { lossOf, unfinished } from './losses.ts';
import { type Cluster, compact, differences, isExported, type Section, sortedBy } from './plan.ts';
import { written } from './topics.ts';

type Settings = Partial<QueueSettings>;

const shown = (settings: Settings) =>
  written({ ...settings, ...(settings.backoff && { backoff: showBackoff(settings.backoff) }) });

const unfinishedIn = ({ ready, leased, delayed, parked, scheduled = 0 }: QueueDescription): number =>
  ready + leased + delayed + parked + scheduled;

async function present(cluster: Cluster) {
  const { api, session } = cluster;
  const { definitions } = await api.broker.call({ call: 'queueDefinitions' });
  // A native queue gets a backoff when it is created.
  const native = new Set(
    definitions.flatMap(({ name, settings, share }) => (settings.backoff && !share.defaultIsolation ? name : [])),
  );
  const all = await (await session.admin()).queues.list();
  return {
    all,
    native: sortedBy(
      all.filter(({ name }) => native.has(name) && isExported(cluster, name)),
      ({ name }) => name,
    ),
  };
}

function settingsOf(entry: Entry): Settings {
  const entries = entry.entries().map(([name, value]) => {
    const isList = name === 'backoff' && Array.isArray(value.value);
    const read = readQueueSetting(
      name,
      isList
        ? value
            .items()
            .map((item) => item.scalar())
            .join()
        : value.scalar(),
    );
    if (!read.ok) return value.refuse(read.fault.message);
    const checked = mergeQueueSettings(undefined, { [name]: read.value }, true);
    return checked.ok ? [name, read.value] : value.refuse(checked.fault.message);
  });
  return Object.fromEntries(entries);
}

export const queues: Section = {
  async read(cluster) {
    const { api, session } = cluster;
    const topics = new Set(await api.broker.monitor({ kind: 'topicNames' }));
    return (await present(cluster)).native.map(({ name, settings, ...queue }) =>
      compact({
        name,
        topics: queue.topics.filter(
          (topic) => topics.has(topic) && session.may('describe', { type: 'topic', name: topic }),
        ),
        settings: shown(compact(settings, defaultsOf(name, settings))),
      }),
    );
  },

  async plan(entry, plan) {
    const { all, native } = await present(plan);
    const existing = new Map(all.map((queue) => [queue.name, queue]));
    const stored = plan.storedTopics;
    const listed = await plan.each(entry, async (item, claim) => {
      const fields = item.fields('name', 'topics', 'from', 'settings');
      const name = fields.name.text();
      claim(name);
      const checked = checkName('group', name);
      if (!checked.ok) fields.name.refuse(checked.fault.message);
      await plan.requireOwn(fields.name, name);
      const prunes = plan.prunesAt(name);
      const topics = fields.topics.texts();
      const missing = topics.find((topic) => !plan.topics.has(topic));
      const reason =
        plan.covers(missing ?? '') || plan.app === undefined
          ? 'is not in the file, and will not exist'
          : `does not exist, or is not granted to ${plan.app}`;
      if (missing !== undefined) fields.topics.refuse(`topic ${missing} ${reason}`);
      const before = existing.get(name);
      const given = settingsOf(fields.settings);
      const { protected: _, ...resettable } = defaultsOf(name, given);
      const settings = { ...(prunes && before && resettable), ...given };
      plan.queues.set(name, { ...before?.settings, ...settings });
      const start = fields.from.choice(['begin', 'end'], 'begin');
      const isChosen = fields.from.given && needsIndex({ ...before?.settings, ...settings });
      const from = isChosen && start === 'begin' ? WHOLE_BACKLOG : start;
      const kept =
        before?.topics.filter((topic) => stored.has(topic) && plan.topics.has(topic) && !topics.includes(topic)) ?? [];
      if (prunes && kept.length > 0)
        fields.topics.refuse(`the queue also consumes ${kept.join(', ')}, and only deleting it can end that`);
      if (topics.includes(settings.deadLetterTopic ?? before?.settings.deadLetterTopic ?? deadLetterTopicOf(name)))
        fields.topics.refuse('a queue cannot consume its own dead-letter topic');
      const added = topics.filter((topic) => !before?.topics.includes(topic));
      const compacts = (topic?: Topic): boolean => topic !== undefined && isCompacted(topic.settings);
      const compacted = added.find((topic) => plan.queues.get(name)?.jobs && compacts(plan.listedTopics.get(topic)));
      if (compacted !== undefined) fields.topics.refuse(`topic ${compacted} is compacted, which would delete jobs`);
      // The broker checks a topic as it is now, so it cannot check one that the file creates or stops compacting.
      const checkable = added.filter(
        (topic) => stored.has(topic) && !(compacts(stored.get(topic)) && plan.listedTopics.has(topic)),
      );
      const details = [
        ...added.map((topic) => `consumes ${topic}`),
        ...differences(before && shown(before.settings), shown(settings)),
      ];
      if (before && details.length === 0) return;
      const request = {
        call: 'defineQueue',
        name,
        settings,
        from,
        ...(!before && { create: 'native' as const }),
      } as const;
      const idsOf = async (names: readonly string[]) =>
        (await Promise.all(names.map((topic) => plan.session.topic(topic)))).map(({ id }) => id);
      await item.check(async () => plan.validate({ ...request, topics: await idsOf(checkable) }));
      plan.add(before ? 'change' : 'create', 'queue', name, details, async () =>
        plan.session.call({ ...request, topics: await idsOf(added) }),
      );
      if (before === undefined) return;
      const lossesWith = (changed: Settings) => queueLosses(before.settings, { ...before.settings, ...changed });
      if (lossesWith(settings).length === 0) return;
      // The unfinished messages say nothing about the finished jobs that a limit removes.
      const held = keepSettingIn(settings) ? null : unfinishedIn(before);
      plan.destroys(lossOf(lossesWith(settings), held, lossesWith(given)));
    });
    plan.onPrune(async () => {
      // A consumer group's retries wait in a queue of their own.
      for (const queue of native) {
        const { name, topics } = queue;
        if (listed.has(name) || !plan.covers(name) || topics.some((topic) => topic.endsWith(retryTopicOf(''))))
          continue;
        if (queue.settings.protected) entry.refuse(protectedQueue(name, 'it cannot be pruned').message);
        plan.queues.delete(name);
        plan.add('delete', 'queue', name, [], () => plan.session.call({ call: 'dropQueue', name }));
        const count = unfinishedIn(queue);
        plan.destroys({ ...lossOf(['its unfinished messages'], count), ...unfinished(count) });
      }
    });
  },
};
