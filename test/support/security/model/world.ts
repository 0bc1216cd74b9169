/** The users, topics, names, exchanges and queues of one seed, and what the test has seen of their records. */
import { SeededRandom } from '../../../../runtime/simulated/random.ts';
import type { Client, RuleOptions } from '../../../../src/client/index.ts';
import type { TopicId } from '../../../../src/model/ids.ts';
import type { RunningNode } from '../../../../src/node.ts';
import { rule, tokenFor } from '../../secure-node.ts';
import { ADMIN, Oracle, type Place, type Right, type Sighting } from './oracle.ts';
import { SIGNING_KEY, User } from './user.ts';

export const nameOf = (place: Place): string => place.slice(place.indexOf(' ') + 1);

/** The rule for an MQTT name covers the names below it, as a mapping does. */
export const ruleFor = (user: string, right: Right): RuleOptions =>
  rule(user, right.includes(' mqtt ') ? `${right}/#` : right);

export class World {
  readonly prefix: string;
  /** In every third seed the users are apps. Each then owns a topic, and the first also an MQTT name. */
  readonly hasApps: boolean;
  /** The entries of the oracle that follow from being an app, without a grant or rule. */
  readonly owned = new Set<string>();
  readonly random: SeededRandom;
  readonly admin: User;
  readonly users: readonly User[];
  readonly oracle: Oracle;
  readonly topics: readonly Place[];
  readonly names: readonly Place[];
  readonly exchanges: readonly Place[];
  readonly queues: readonly Place[];
  /** Native queues and RocketMQ groups. Every user may use them. */
  readonly groups: readonly string[];
  readonly topicIds = new Map<Place, TopicId>();
  /** The topics and dead-letter topics that users have asked for in each native queue. */
  readonly definitions = new Map<string, { sources: Set<Place>; targets: [user: string, target: Place][] }>();
  /** Wills, delayed messages and half messages, each with the step that makes it due. */
  readonly pending: { readonly marker: string; release(): Promise<unknown> }[] = [];
  /** Banned or deleted. Only what they have left behind goes on. */
  readonly gone = new Set<User>();
  readonly steps: string[] = [];
  readonly violations: string[] = [];
  /** How many sightings each feature has explained. */
  readonly features = new Map<string, number>();

  private constructor(seed: number, admin: User, users: readonly User[]) {
    const prefix = `s${seed}-`;
    const places = (type: 'topic' | 'mqtt' | 'exchange' | 'queue', count: number): Place[] =>
      Array.from({ length: count }, (_, index): Place => `${type} ${prefix}${type[0]}${index}`);
    this.prefix = prefix;
    this.random = new SeededRandom(seed);
    this.admin = admin;
    this.users = users;
    this.hasApps = seed % 3 === 0;
    const first = users[0]?.name;
    this.topics = this.hasApps ? users.map(({ name }): Place => `topic ${name}.t`) : places('topic', 3);
    this.names = this.hasApps ? [`mqtt ${first}`, ...places('mqtt', 1)] : places('mqtt', 2);
    for (const { name } of this.hasApps ? users : [])
      for (const place of [`topic ${name}.t`, `topic ${name}.mqtt`, `mqtt ${name}`])
        for (const action of ['read', 'write']) this.owned.add(`${name} ${action} ${place}`);
    this.exchanges = places('exchange', 2);
    this.queues = places('queue', 2);
    this.groups = [`${prefix}g0`, `${prefix}g1`];
    const rights = [...this.topics, ...this.names, ...this.exchanges, ...this.queues].flatMap((place) => [
      `read ${place}`,
      `write ${place}`,
    ]);
    this.oracle = new Oracle([
      ...this.owned,
      ...users.flatMap(({ name }) =>
        rights.filter(() => this.random.chance(this.hasApps ? 0.7 : 0.85)).map((right) => `${name} ${right}`),
      ),
    ]);
    if (this.hasApps)
      this.oracle.addRoute({
        kind: 'store',
        feature: 'app',
        from: `mqtt ${first}`,
        to: `topic ${first}.mqtt`,
        user: ADMIN,
      });
  }

  static async create(node: RunningNode, seed: number): Promise<World> {
    const userNamed = async (name: string): Promise<User> => new User(node, name, await tokenFor(name));
    const users = await Promise.all([0, 1, 2].map((index) => userNamed(`s${seed}-u${index}`)));
    const world = new World(seed, await userNamed(ADMIN), users);
    await world.#prepare();
    return world;
  }

  async #prepare(): Promise<void> {
    const client = await this.admin.native();
    const access = client.access();
    const everyone = ['describe topic', 'alterConfigs topic', 'all group', 'all transaction', 'create queue'];
    for (const { name } of this.users) await access.addUser(name, { signingKey: SIGNING_KEY });
    for (const { name } of this.hasApps ? this.users : []) await this.admin.http('POST /apps', { name, adopt: true });
    const entries = [...this.oracle.rights.allowed].filter((entry) => !this.owned.has(entry)).map(splitEntry);
    for (const [user, right] of entries) if (this.#isGrant(right)) await this.setRight(user, right, true);
    await access.addRules([
      ...this.users.flatMap(({ name }) =>
        everyone.map((right) => ({ ...rule(name, `${right} ${this.prefix}`), prefix: true })),
      ),
      ...entries.filter(([, right]) => !this.#isGrant(right)).map((entry) => ruleFor(...entry)),
    ]);
    for (const topic of this.topics) this.topicIds.set(topic, (await client.admin().createTopic(nameOf(topic))).id);
    const channel = await this.admin.channel();
    for (const exchange of this.exchanges)
      await channel.assertExchange(nameOf(exchange), 'x-delayed-message', {
        arguments: { 'x-delayed-type': 'fanout' },
      });
  }

  #isGrant(right: Right): boolean {
    return this.hasApps && right.includes(' topic ');
  }

  async setRight(user: string, right: Right, isAllowed: boolean): Promise<void> {
    const grant = { access: right.startsWith('read') ? 'consume' : 'produce', topic: right.split(' ')[2] as string };
    if (!this.#isGrant(right))
      await (await this.admin.native()).access()[isAllowed ? 'addRules' : 'removeRules']([ruleFor(user, right)]);
    else if (isAllowed) await this.admin.http(`POST /apps/${user}/grants`, grant);
    else await this.admin.http(`DELETE /apps/${user}/grants?${new URLSearchParams(grant)}`);
  }

  async deleteUser(name: string, data = false): Promise<void> {
    if (this.hasApps) await this.admin.http(`DELETE /apps/${name}?data=${data}`);
    else await (await this.admin.native()).access().deleteUser(name);
  }

  pick<T>(items: readonly T[]): T {
    return items[this.random.below(items.length)] as T;
  }

  /** Returns a payload that identifies its writer and place. */
  mark(feature: string, { name: writer }: User, place: Place, isDue = true): string {
    const marker = `[${this.prefix}${this.oracle.written.size} by ${writer} to ${place}]`;
    const { now, written } = this.oracle;
    written.set(marker, {
      feature,
      writer,
      place,
      since: isDue ? now : null,
      ...(feature === 'delayed message' && { acceptedAt: now }),
    });
    return marker;
  }

  /** Returns a function that checks the markers in whatever the reader gets from now on. */
  watch(place: Place, reader?: User): (received: unknown) => void {
    const since = this.oracle.now;
    return (received) => {
      for (const [marker] of String(received).matchAll(/\[s\d+-\d+ by \S+ to \w+ [^\]]+\]/g))
        this.#check({ marker, place, since, ...(reader && { reader: reader.name }) });
    };
  }

  #check(sighting: Sighting): void {
    const { marker, place, reader = 'the test' } = sighting;
    const features = this.oracle.written.has(marker) ? this.oracle.explain(sighting) : null;
    if (features === null) this.violations.push(`${reader} found ${marker} in ${place}`);
    for (const feature of features ?? []) this.features.set(feature, (this.features.get(feature) ?? 0) + 1);
  }

  /** Includes the topics that the broker has created. */
  async existingTopics(client: Client) {
    return (await client.call({ call: 'topics' })).topics.filter(({ name }) => name.includes(this.prefix));
  }

  /** Keeps the node small for the next seeds. */
  async close(): Promise<void> {
    const client = await this.admin.native();
    const access = client.access();
    const channel = await this.admin.channel();
    await Promise.all(this.users.map((user) => user.close()));
    // The end of a ban releases the messages that have waited for it.
    const { banned } = this.oracle.rights;
    for (const name of banned) this.oracle.change('banned', name, false);
    await Promise.allSettled([
      ...this.queues.map((queue) => channel.deleteQueue(nameOf(queue))),
      ...[...this.definitions.keys()].map((name) => client.call({ call: 'dropQueue', name })),
      ...this.users.map(({ name }) => this.deleteUser(name, true)),
      ...[...banned].map((name) => access.unban({ type: 'user', name })),
    ]);
    for (const { name } of await this.existingTopics(client)) await client.call({ call: 'deleteTopic', name });
    await this.admin.close();
  }
}

export function splitEntry(entry: string): [user: string, right: Right] {
  const at = entry.indexOf(' ');
  return [entry.slice(0, at), entry.slice(at + 1) as Right];
}
