/** Mappings that the coordinators hear of late. In each case they must deliver the record `1`, and not the record `0`. */
import type { TopicSettings } from '../../../src/model/topics/topic.ts';
import type { PushWorld } from './push-world.ts';

type Case = (world: PushWorld, name: string, mapping: Partial<TopicSettings>) => void;

const added =
  (isReplaced: boolean): Case =>
  (world, name, mapping) => {
    world.createTopic(name, {});
    world.produce(name, '0');
    world.withoutCoordinators(() => {
      world.alterTopic(name, mapping);
      world.produce(name, '1');
    });
    if (isReplaced) world.replaceCoordinators();
  };

/** Each coordinator already routes the topic for a native queue, which must get every record once. */
const shared =
  (lag: 'withoutCoordinators' | 'withStaleTopics'): Case =>
  (world, name, mapping) => {
    world.createTopic(name, {});
    const expectLength = world.bindEverywhere(name);
    world[lag](() => {
      world.produce(name, '0');
      world.alterTopic(name, mapping);
      world.produce(name, '1');
    });
    if (lag === 'withoutCoordinators') world.replaceCoordinators();
    expectLength(2);
  };

export const LATE_MAPPINGS: Readonly<Record<string, Case>> = {
  'is added to a topic': added(false),
  'is added during a failover': added(true),
  'is added while routing is behind': shared('withoutCoordinators'),
  'is added while routing is ahead': shared('withStaleTopics'),
  'is followed by another change': (world, name, mapping) => {
    world.withoutCoordinators(() => {
      world.createTopic(name, mapping);
      world.produce(name, '1');
      world.alterTopic(name, { retentionMs: 3_600_000 });
    });
    world.replaceCoordinators();
  },
};
