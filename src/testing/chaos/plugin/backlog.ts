/** Finds the messages that the plugins of a chaos run still work on, and those that they have given up on. */
import type { Client } from '../../../client/index.ts';
import { groupOfPlugin } from '../../../model/components/components.ts';
import { actorTopicsOf, decodeActor, holdsActor } from '../../../model/components/keyed-actors.ts';
import { DEAD_LETTER } from '../../../records/properties.ts';
import type { Options } from '../options.ts';
import type { Run } from '../parts.ts';
import { readToEnd, textOfRecord } from '../verdict/records.ts';

const ERROR_CHARS_MAX = 500;

/** Such as `plugin orders has uncommitted messages`. It covers all topics, because a plugin may pass a message on before the result. */
export async function pluginHolders(client: Client, options: Options): Promise<string[]> {
  const admin = client.admin();
  const consumers = (await admin.listPlugins()).filter(
    ({ state, consumes }) => state !== 'disabled' && consumes.length > 0,
  );
  const groups = (await admin.listGroups()).map(({ group }) => group);
  const holders: string[] = [];
  for (const [name, { consumes }] of new Map(consumers.map((plugin) => [plugin.name, plugin]))) {
    if (!groups.includes(groupOfPlugin(name))) continue;
    const { partitions } = await admin.describeGroup(groupOfPlugin(name));
    const { inbox, state } = actorTopicsOf(name);
    if (partitions.some(({ committed, end }) => committed >= 0 && committed < end))
      holders.push(`plugin ${name} has uncommitted messages`);
    else if (consumes.includes(inbox) && (await hasWaitingActor(client, state, options)))
      holders.push(`an actor of plugin ${name} has waiting messages`);
  }
  return holders;
}

/** A message that waits for its retry is in the actor's record, and the group's offset may be beyond it. */
async function hasWaitingActor(client: Client, stateTopic: string, options: Options): Promise<boolean> {
  const waiting = new Set<string>();
  for await (const record of readToEnd(client, stateTopic, options)) {
    const key = record.key?.toString() ?? '';
    if (holdsActor(key) && decodeActor(record.value?.toString()).retry !== undefined) waiting.add(key);
    else waiting.delete(key);
  }
  return waiting.size > 0;
}

/** The last error of each of the run's messages that is in the default dead-letter topic of a plugin. */
export async function readDeadLetters({ client, options, messages }: Run): Promise<Map<string, string>> {
  const errors = new Map<string, string>();
  for (const { name } of await client.admin().listTopics()) {
    if (!/^plugin\.[\w-]+\.dlq$/.test(name)) continue;
    for await (const record of readToEnd(client, name, options)) {
      const error = record.headers.find(({ key }) => key === DEAD_LETTER.error)?.value?.toString() ?? '';
      for (const id of messages.idsIn(textOfRecord(record))) errors.set(id, error.slice(0, ERROR_CHARS_MAX));
    }
  }
  return errors;
}
