/** Creates the Kafka group members for a seed, with random protocols, static membership and duplicate instance ids. */
import type { SeededRandom } from '../../runtime/simulated/random.ts';
import type { PlaceHistory } from './checker.ts';
import { ClassicMember } from './classic-member.ts';
import { ConsumerMember } from './consumer-member.ts';
import { CooperativeMember } from './cooperative-member.ts';
import { Member } from './group.ts';
import type { KafkaMemberOptions } from './kafka-member.ts';
import type { Owners } from './owners.ts';
import type { Party, Surroundings } from './party.ts';

type Maker = new (name: string, around: Surroundings, options: KafkaMemberOptions) => Party;

/** A duplicate static member stays away long enough for the original to become stable. */
const DOUBLE_AWAY_MS_MAX = 60_000;

export function groupsOfKafka(around: Surroundings, owners: Owners, places: readonly PlaceHistory[]): Party[] {
  const random = around.world.random.fork();
  const base = { owners, places };
  const k = { ...base, group: 'k' };
  const n = { ...base, group: 'n' };
  // Members of both protocols with long absences, so that the group migrates back and forth.
  const x = { ...base, group: 'x', awayMsMax: 60_000 };
  const [Alone, Changing] = [classic(random), classic(random)];
  return [
    ...besideNative(random, around, { ...base, group: 'h' }),
    ...maybeStatic(random, Alone, 'c1', around, k),
    new Alone('c2', around, k),
    ...maybeStatic(random, ConsumerMember, 'n1', around, n),
    new ConsumerMember('n2p', around, n),
    ...maybeStatic(random, Changing, 'x1', around, x),
    new Changing('x2', around, x),
    new ConsumerMember('x3', around, x),
    new ConsumerMember('x4', around, x),
  ];
}

/** Chosen once per group, because eager and cooperative members have no assignor in common. */
const classic = (random: SeededRandom): Maker => (random.chance(0.5) ? CooperativeMember : ClassicMember);

/** Makes the member static in half of the seeds, and adds a duplicate instance in half of those. */
function maybeStatic(
  random: SeededRandom,
  Kind: Maker,
  name: string,
  around: Surroundings,
  options: KafkaMemberOptions,
): Party[] {
  if (random.chance(0.5)) return [new Kind(name, around, options)];
  const known = { ...options, instance: `instance-${name}` };
  const one = new Kind(name, around, known);
  if (random.chance(0.5)) return [one];
  return [one, new Kind(`${name}-double`, around, { ...known, awayMsMax: DOUBLE_AWAY_MS_MAX, double: true })];
}

/** A native member, with either a second native member or a KIP-848 member. */
function besideNative(random: SeededRandom, around: Surroundings, options: KafkaMemberOptions): Party[] {
  const beside = random.chance(0.5);
  const native = new Member('m3', around, { ...options, beside });
  return [native, beside ? new ConsumerMember('m4', around, options) : new Member('m4', around, options)];
}
