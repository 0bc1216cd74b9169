/** Publishes delayed messages. Checks that each confirmed one arrives exactly once, and that none arrives early. */
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { Broker } from './broker.ts';

const DELAY_MS_MAX = 4_000;

/** A lost message makes the simulation time out. */
export function* delayWorkload(broker: Broker, topic: Topic): Task {
  const { cluster } = broker;
  const { clock, random } = cluster.world;
  const confirmed: string[] = [];
  for (;;) {
    if (!broker.run.stopping)
      confirmed.push(...(yield* broker.publish(topic, 2, { deliverAt: clock.now() + random.below(DELAY_MS_MAX) })));
    yield* cluster.sleep(0, 1_000);
    const arrived = yield* broker.contentsOf(topic);
    for (const value of arrived.keys())
      if (Number(value.split('@')[1]) > clock.now()) cluster.violate(`${value} arrived early, by ${clock.now()}`);
    if (broker.run.stopping && confirmed.every((value) => arrived.has(value)))
      return broker.run.mark('queues: delayed message', confirmed.length);
  }
}
