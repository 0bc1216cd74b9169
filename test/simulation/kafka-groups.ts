/** Creates the Kafka group members for a seed, with random protocols, static membership and duplicate instance ids. */
import type { SeededRandom } from '../../runtime/simulated/random.ts';
import type { PartitionHistory } from './checker.ts';
import { ClassicMember } from './classic-member.ts';
import { ConsumerMember } from './consumer-member.ts';
import { CooperativeMember } from './cooperative-member.ts';
import { Member } from './group.ts';
import type { KafkaMemberOptions } from './kafka-member.ts';
import type { OwnershipChecker } from './ownership-checker.ts';
import type { Workload, WorkloadContext } from './workload.ts';

type Maker = new (name: string, context: WorkloadContext, options: KafkaMemberOptions) => Workload;

/** A duplicate static member stays away long enough for the original to become stable. */
const DOUBLE_AWAY_MS_MAX = 60_000;

export function groupsOfKafka(
  context: WorkloadContext,
  owners: OwnershipChecker,
  places: readonly PartitionHistory[],
): Workload[] {
  const random = context.world.random.fork();
  const base = { owners, places };
  const k = { ...base, group: 'k' };
  const n = { ...base, group: 'n' };
  // Members of both protocols with long absences, so that the group migrates back and forth.
  const x = { ...base, group: 'x', awayMsMax: 60_000 };
  const [Alone, Changing] = [classic(random), classic(random)];
  return [
    ...besideNative(random, context, { ...base, group: 'h' }),
    ...maybeStatic(random, Alone, 'c1', context, k),
    new Alone('c2', context, k),
    ...maybeStatic(random, ConsumerMember, 'n1', context, n),
    new ConsumerMember('n2p', context, n),
    ...maybeStatic(random, Changing, 'x1', context, x),
    new Changing('x2', context, x),
    new ConsumerMember('x3', context, x),
    new ConsumerMember('x4', context, x),
  ];
}

/** Chosen once per group, because eager and cooperative members have no assignor in common. */
const classic = (random: SeededRandom): Maker => (random.chance(0.5) ? CooperativeMember : ClassicMember);

/** Makes the member static in half of the seeds, and adds a duplicate instance in half of those. */
function maybeStatic(
  random: SeededRandom,
  Kind: Maker,
  name: string,
  context: WorkloadContext,
  options: KafkaMemberOptions,
): Workload[] {
  if (random.chance(0.5)) return [new Kind(name, context, options)];
  const known = { ...options, instance: `instance-${name}` };
  const one = new Kind(name, context, known);
  if (random.chance(0.5)) return [one];
  return [one, new Kind(`${name}-double`, context, { ...known, awayMsMax: DOUBLE_AWAY_MS_MAX, double: true })];
}

/** A native member, with either a second native member or a KIP-848 member. */
function besideNative(random: SeededRandom, context: WorkloadContext, options: KafkaMemberOptions): Workload[] {
  const beside = random.chance(0.5);
  const native = new Member('m3', context, { ...options, beside });
  return [native, beside ? new ConsumerMember('m4', context, options) : new Member('m4', context, options)];
}
