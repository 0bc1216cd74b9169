/** The operations of the table of waits for keyed actors. Simulated tasks send the requests of the plugin's process. */
import assert from 'node:assert/strict';
import { actorTopicsOf } from '../../../src/model/components/keyed-actors.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import type { DirectReply } from '../../../src/model/replies.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import {
  batchOf,
  createActorTopics,
  type Entry,
  logOf,
  Process,
  Session,
  type Source,
  sourcesOf,
} from '../logged-commits/plugin.ts';
import type { Operation, Site } from './site.ts';

const PARTITIONS = 4;
/** The round trip between the broker and a nearby caller. */
const CLIENT_MS = 0.5;

class Actors {
  readonly #site: Site;
  readonly #group: string;
  readonly #caller: Pick<DirectReply, 'topic' | 'mailbox'>;
  readonly #topics: Readonly<Record<'inbox' | 'repartition' | 'state' | 'output', Topic>>;
  #receipt = 0;
  #readTo = 0;

  static *start(site: Site, partitions: number): Task<Actors> {
    const { run } = site;
    const name = site.newName();
    const inbox = yield* run.createTopic(actorTopicsOf(name).inbox);
    const output = yield* run.createTopic(name);
    const own = yield* createActorTopics(run, name, partitions);
    const actors = new Actors(site, name, { inbox, output, ...own });
    for (const source of [inbox, own.repartition].flatMap(sourcesOf)) yield* actors.#startTask(source);
    return actors;
  }

  private constructor(site: Site, name: string, topics: Record<'inbox' | 'repartition' | 'state' | 'output', Topic>) {
    this.#site = site;
    this.#group = `plugin.${name}`;
    this.#caller = { topic: actorTopicsOf(name).reply, mailbox: 'c'.repeat(32) };
    this.#topics = topics;
  }

  *ask(): Task {
    const client = new Process(this.#site.run);
    this.#send(client, { key: '1', value: 'ask' });
    const { receipt, replies } = yield* client.poll(this.#caller, this.#receipt);
    assert.equal(replies.length, 1);
    this.#receipt = receipt;
    yield* this.#site.cluster.sleep(CLIENT_MS);
  }

  /** Ends when a consumer has the last actor's output. */
  *pass(actors: number): Task {
    const client = new Process(this.#site.run);
    this.#send(client, { key: `${actors}`, value: 'pass' });
    for (let count = 0; count === 0; ) {
      const { entries, next } = yield* client.tail(logOf({ topic: this.#topics.output, index: 0 }), this.#readTo);
      [count, this.#readTo] = [entries.length, next];
    }
  }

  #send(client: Process, message: Entry): void {
    const { run, cluster } = this.#site;
    const append = { type: 'append', acks: 'all', bytes: batchOf(run, [message]) } as const;
    cluster.spawn(client.partition(logOf({ topic: this.#topics.inbox, index: 0 }), append));
  }

  /** A task runs on the leader of its partition. */
  *#startTask(source: Source): Task {
    const { run, cluster } = this.#site;
    const log = logOf(source);
    const leader = () => cluster.nodes.find(({ metadata }) => metadata?.leads(log));
    while (leader() === undefined) yield* cluster.sleep(10);
    const session = yield* new Session(new Process(run, leader()), this.#group, source).open();
    yield* session.commit({ form: 'staged', offset: 0, writes: new Map(), replies: [] });
    cluster.spawn(this.#runTask(session, source));
  }

  *#runTask(session: Session, source: Source): Task {
    const { output } = this.#topics;
    for (let offset = 0; ; ) {
      const { entries, next } = yield* session.process.tail(logOf(source), offset);
      offset = next;
      for (const message of entries) {
        const { writes, replies } = this.#handle(source, message);
        const mustOpen = output.settings.durability !== 'fsync' && output.partitions.some((log) => writes.has(log));
        yield* session.commit({ form: mustOpen ? 'opened' : 'logged', offset, writes, replies });
      }
    }
  }

  /** An actor's key is the number of actors that the message has yet to pass. */
  #handle({ topic, index }: Source, message: Entry) {
    const { inbox, repartition, state, output } = this.#topics;
    const writes = new Map<PartitionId, Entry[]>();
    const sendTo = (key: number) =>
      writes.set(logOf({ topic: repartition, index: key % repartition.partitions.length }), [
        { ...message, key: `${key}` },
      ]);
    const key = Number(message.key);
    if (topic === inbox) return { writes: sendTo(key), replies: [] };
    writes.set(logOf({ topic: state, index }), [message]);
    if (message.value === 'ask') return { writes, replies: [{ ...this.#caller, value: null, headers: [] }] };
    return {
      writes: key > 1 ? sendTo(key - 1) : writes.set(logOf({ topic: output, index: 0 }), [message]),
      replies: [],
    };
  }
}

const withActors = (action: (actors: Actors) => Task, partitions = PARTITIONS): Operation =>
  function* (site) {
    const actors = yield* Actors.start(site, partitions);
    return () => action(actors);
  };

export const ACTOR_OPERATIONS = {
  'Actors: ask': withActors((actors) => actors.ask()),
  'Actors: five asks in turn': withActors(function* (actors) {
    for (let count = 0; count < 5; count++) yield* actors.ask();
  }),
  'Actors: from a topic through an actor to a topic': withActors((actors) => actors.pass(1)),
  'Actors: through four actors to a topic': withActors((actors) => actors.pass(4)),
  'Actors: through four actors of one partition to a topic': withActors((actors) => actors.pass(4), 1),
} satisfies Record<string, Operation>;
