/**
 * A client of the apps workload that fills its share of the topics, and deletes them again. Whatever fails meanwhile, it
 * gets its whole share in every round, and never more. Its fetch sessions and queues must leave no charge behind.
 *
 * The simulation has no logins. To test that each user gets only its share of a budget, a workload sets the option
 * `shares`, which treats each client's host as a user with every right.
 */
import { id } from '../../src/model/ids.ts';
import { TOPICS_MAX } from '../../src/model/limits.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type { Reply, Request } from '../../src/requests/request.ts';
import type { Outcome } from '../../src/testing/simulation/client.ts';
import type { Task } from '../../src/testing/simulation/cluster.ts';
import { RECOVERY_MS_MAX, type Run } from './cluster/run.ts';

const USER = 'greedy';
const SHARE_OF_TOPICS = 3;

/** The shares of the users, by the names of their hosts. */
export const SHARES = { [USER]: (SHARE_OF_TOPICS - 0.5) / TOPICS_MAX };

export function* fillShare(run: Run): Task {
  const { cluster } = run;
  const client = cluster.client(USER);

  function* attempt(request: Request): Task<Reply | null> {
    let outcome = null as Outcome | null;
    yield (resume) =>
      client.call(request, 3_000, (result) => {
        outcome = result;
        cluster.world.clock.soon(resume);
      });
    if (outcome?.type === 'reply') return outcome.reply;
    yield* cluster.reconnect(client);
    return null;
  }

  /** A delayed request can create a topic of an earlier round again, so this is repeated while the share is full. */
  function* deleteEarlier(prefix: string): Task {
    const listed = yield* attempt({ call: 'topics' });
    for (const { name } of listed?.call === 'topics' ? listed.topics : [])
      if (name.startsWith(`${USER}.`) && !name.startsWith(prefix)) yield* attempt({ call: 'deleteTopic', name });
  }

  function* create(name: string): Task<Topic | 'over share' | 'unknown'> {
    const reply = yield* attempt({ call: 'createTopic', name, partitions: 1, settings: {} });
    if (reply?.call === 'createTopic') return reply.topic;
    if (reply?.call === 'refused' && /may have \d+ topics/.test(reply.fault.message)) return 'over share';
    const described = yield* attempt({ call: 'describeTopic', name });
    return described?.call === 'describeTopic' ? described.topic : 'unknown';
  }

  function* use({ id: topic, name }: Topic): Task {
    const add = [{ topic, partition: id<never>(0), offset: id<never>(0), bytesMax: 1_000 }];
    yield* attempt({ call: 'fetch', session: 0, add, drop: [], bytesMin: 0, bytesMax: 1_000, waitMs: 0 });
    yield* attempt({ call: 'declareQueue', queue: { name, topic, partition: id(0) } });
  }

  for (let round = 0, isLast = false; !isLast; round++) {
    isLast = run.stopping;
    const prefix = `${USER}.${round}.`;
    for (let created = 0, since = run.now; ; yield* cluster.sleep(50, 300)) {
      if (!run.stopping) since = run.now;
      run.check(run.now - since < RECOVERY_MS_MAX, 'a user does not get its whole share of the topics again');
      const result = yield* create(prefix + created);
      if (result === 'unknown') continue;
      if (result === 'over share' && created === SHARE_OF_TOPICS) break;
      if (result === 'over share') yield* deleteEarlier(prefix);
      else {
        run.check(++created <= SHARE_OF_TOPICS, 'a user has more than its share of the topics');
        yield* use(result);
      }
    }
    run.mark(round === 0 ? 'apps: share full' : 'apps: share free again');
  }
}
