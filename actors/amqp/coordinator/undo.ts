/** The primary's part in undoing the purge or deletion of a queue. The coordinator that holds the queue keeps its messages. */
import { declarersOf } from '../../../src/core/access/indirect.ts';
import type { Principal } from '../../../src/model/access/access.ts';
import { qualifiedName } from '../../../src/model/amqp/mapping.ts';
import { type Fault, failed, ok, type Result } from '../../../src/model/faults.ts';
import { countText } from '../../../src/model/operations/impact-text.ts';
import type { QueueUndo } from '../../../src/model/operations/undo.ts';
import { AmqpError } from '../../../src/protocols/amqp/errors.ts';
import { type Binding, bindingId } from '../../../src/protocols/amqp/matchers.ts';
import type { Client } from './client.ts';
import { coordinatorIn } from './placement.ts';
import type { Primary } from './primary.ts';
import { unlessFailed } from './session.ts';
import { type AmqpQueue, declarerOf, type QueueDefinition } from './virtual-host.ts';

/** Part of the storage format: a deleted queue in its undo entry. The arguments of bindings are in base64. */
interface Deleted {
  readonly definition: QueueDefinition;
  readonly runAs?: Principal | undefined;
  readonly bindings: readonly (Omit<Binding, 'args'> & { readonly args: string })[];
}

export interface ReviveCommand {
  readonly op: 'revive';
  readonly vhost: string;
  readonly entry: QueueUndo;
  readonly validateOnly: boolean;
}

export function storeEntry(
  client: Client,
  queue: AmqpQueue,
  id: string,
  isDeletion: boolean,
  then: (isStored: boolean, failure: Fault | null) => void,
): void {
  const { vhost, principal, environment } = client;
  const { definition, incoming, remote } = queue;
  const runAs = declarerOf(queue);
  const bindings = [...incoming].map((one) => ({ ...one, args: Buffer.from(one.args).toString('base64') }));
  const { hadConsumer: _, ...unused } = definition;
  const amqp = {
    vhost: vhost.name,
    queue: definition.name,
    ...(runAs && { declarer: runAs.user }),
    ...(isDeletion && { deleted: { definition: unused, runAs, bindings } satisfies Deleted }),
  };
  const action = { id, action: isDeletion ? 'queue delete' : 'queue purge', amqp, principal };
  const names = { queues: [], topics: [client.targetOf(null).topic] };
  environment.host.keeper.store(
    action,
    qualifiedName(vhost.name, definition.name),
    remote?.at ?? vhost.primary,
    names,
    then,
  );
}

/** Checks that the queue can take its messages back, and recreates a deleted one. Responds with notes for the operator. */
export function revive(primary: Primary, command: ReviveCommand, respond: (notes: Result<unknown>) => void): void {
  const attempt = (): void => {
    try {
      const notes = recreate(primary, command);
      primary.whenSettled(unlessFailed(respond, () => respond(ok(notes))));
    } catch (error) {
      if (!(error instanceof AmqpError)) throw error;
      respond(failed('INVALID_REQUEST', error.message));
    }
  };
  // The records so far must be routed by the bindings that they were published under.
  primary.whenReady(unlessFailed(respond, () => primary.environment.host.barrier(unlessFailed(respond, attempt))));
}

function recreate({ vhost, environment, secondaries }: Primary, { entry, validateOnly }: ReviveCommand): string[] {
  const { queue: name, declarer, deleted } = entry.amqp as NonNullable<QueueUndo['amqp']>;
  const former = deleted as Deleted | undefined;
  const at = coordinatorIn(entry);
  const existing = vhost.queues.get(name);
  const topic = environment.sources.targetOf(vhost.name, null)?.topicName;
  const refuse = (problem: string): never => {
    throw new AmqpError('PRECONDITION_FAILED', `${vhost.describe('queue', name)} ${problem}`);
  };
  if (topic === undefined || (at !== vhost.primary && !secondaries.includes(at)))
    return refuse('has lost its virtual host');
  if (existing !== undefined) {
    const owner = declarerOf(existing);
    const isOwn =
      declarer === undefined || owner === undefined || declarersOf(owner).some(({ user }) => user === declarer);
    if (!isOwn) refuse('now belongs to another user; delete it first');
    const { args } = existing.definition;
    const isAlike = (['x-queue-type', 'x-max-priority'] as const).every(
      (key) => args[key] === (former?.definition.args ?? args)[key],
    );
    if (!isAlike || (existing.remote?.at ?? vhost.primary) !== at || existing.definition.owner !== null)
      refuse('was declared again with other arguments; delete it first');
  }
  if (former === undefined) return [];
  const bindings = former.bindings.map((one) => ({ ...one, args: new Uint8Array(Buffer.from(one.args, 'base64')) }));
  const possible = bindings.filter(({ source }) => vhost.exchanges.has(source));
  if (!validateOnly) {
    const args = {
      ...former.definition.args,
      ...(existing?.definition.args['x-protected'] && { 'x-protected': true }),
    };
    if (existing === undefined)
      vhost.createQueue(former.definition, topic, former.runAs, at === vhost.primary ? undefined : at);
    else if (JSON.stringify(existing.definition.args) !== JSON.stringify(args))
      vhost.redefineQueue(existing, args, topic);
    for (const binding of possible) if (!vhost.bindings.has(bindingId(binding))) vhost.bind(binding);
  }
  const lost = bindings.length - possible.length;
  return [
    'Messages that were published while the queue or its bindings did not exist have not reached it.',
    ...(lost > 0 ? [`It lacks ${countText(lost, 'binding')}, whose exchanges no longer exist.`] : []),
  ];
}
