/** The `amqp` section: virtual hosts with their exchanges, queues, bindings and policies. */

import {
  type AmqpChange,
  type Arguments,
  isVhostName,
  PLAIN_VHOST,
  POLICY_TARGETS,
  QUEUE_TYPES,
  type ReportRows,
  VHOST_RULE,
} from '../../model/amqp/management.ts';
import { protectedAmqpQueue } from '../../model/operations/protection.ts';
import { readApps } from '../apps/storage.ts';
import { checkChange, PREDECLARED_EXCHANGES } from '../rabbitmq/check.ts';
import { unlessRefused } from '../rabbitmq/errors.ts';
import { Management } from '../rabbitmq/management.ts';
import { removeVhost } from '../rabbitmq/routes/vhosts.ts';
import { listVhosts, putVhost, type Vhost } from '../rabbitmq/vhosts.ts';
import { Entry } from './entry.ts';
import { lossOf, policyLosses, unfinished } from './losses.ts';
import { type Change, compact, differences, type Plan, type Section, sortedBy, sortedFields } from './plan.ts';

type Kind = 'policies' | 'exchanges' | 'queues' | 'bindings';
/** Policies come first, because they decide on which coordinator a new queue is placed. */
const KINDS: readonly Kind[] = ['policies', 'exchanges', 'queues', 'bindings'];
const NOUNS = { policies: 'policy', exchanges: 'exchange', queues: 'queue', bindings: 'binding' };

const DEFAULTS = { durable: true, autoDelete: false, internal: false, operator: false, priority: 0, routingKey: '' };

/** One object, in the file and in the broker. */
interface Item {
  readonly identity: string;
  /** As in the file, with the defaults. */
  readonly fields: Readonly<Record<string, unknown>>;
  readonly declare: AmqpChange;
  readonly remove: AmqpChange;
  /** Of a queue that exists. */
  readonly messages?: number;
  readonly isProtected?: boolean;
}

type Declared<K extends Kind, Names extends keyof ReportRows[K]> = Pick<
  ReportRows[K],
  Names | ('arguments' & keyof ReportRows[K])
>;

const removal = (change: 'deleteQueue' | 'deleteExchange', name: string): AmqpChange => ({
  change,
  name,
  ifUnused: false,
  ifEmpty: false,
});

function policyItem({ name, operator, pattern, applyTo, priority, definition }: ReportRows['policies']): Item {
  const fields = { name, operator, pattern, applyTo, priority, definition: sortedFields(definition) };
  const identity = operator ? `${name} (operator)` : name;
  return {
    identity,
    fields,
    declare: { change: 'policy', ...fields },
    remove: { change: 'deletePolicy', name, operator },
  };
}

function exchangeItem(row: Declared<'exchanges', 'name' | 'type' | 'durable' | 'autoDelete' | 'internal'>): Item {
  const { name, type, durable, autoDelete, internal } = row;
  const fields = { name, type, durable, autoDelete, internal, arguments: sortedFields(row.arguments) };
  return {
    identity: name,
    fields,
    declare: { change: 'exchange', ...fields },
    remove: removal('deleteExchange', name),
  };
}

function queueItem(
  { name, type, durable, autoDelete, ...row }: Declared<'queues', 'name' | 'type' | 'durable' | 'autoDelete'>,
  vhost: Vhost,
): Item {
  const { 'x-queue-type': _, ...own } = sortedFields(row.arguments);
  const table = {
    ...own,
    ...((type !== 'classic' || vhost.defaultQueueType !== 'classic') && { 'x-queue-type': type }),
  };
  return {
    identity: name,
    fields: { name, type, durable, autoDelete, arguments: own },
    declare: { change: 'queue', name, durable, autoDelete, arguments: table },
    remove: removal('deleteQueue', name),
  };
}

function bindingItem({ source, destinationType, destination, routingKey, key, ...row }: ReportRows['bindings']): Item {
  const ends = { source, destinationType, destination };
  const table = sortedFields(row.arguments);
  const extra = Object.keys(table).length === 0 ? '' : ` ${JSON.stringify(table)}`;
  return {
    identity: `${JSON.stringify(source)} to ${destinationType} ${JSON.stringify(destination)} by ${JSON.stringify(routingKey)}${extra}`,
    fields: { source, [destinationType]: destination, routingKey, arguments: table },
    declare: { change: 'bind', ...ends, routingKey, arguments: table },
    remove: { change: 'unbind', ...ends, key },
  };
}

const isDeclarable = ({ name }: { readonly name: string }): boolean => name !== '' && !name.startsWith('amq.');

/** Leaves out what belongs to a connection, and what the broker names. */
async function contentsOf(management: Management, vhost: Vhost): Promise<Record<Kind, Item[]>> {
  const queues = (await management.rows(vhost.name, 'queues')).filter((row) => !row.exclusive && isDeclarable(row));
  const names = new Set(queues.map(({ name }) => name));
  const bindings = (await management.rows(vhost.name, 'bindings')).filter(
    ({ source, destinationType, destination }) =>
      source !== '' && (destinationType === 'exchange' || names.has(destination)),
  );
  const sorted = (items: Item[]): Item[] => sortedBy(items, ({ identity }) => identity);
  return {
    policies: sorted((await management.rows(vhost.name, 'policies')).map(policyItem)),
    exchanges: sorted((await management.rows(vhost.name, 'exchanges')).filter(isDeclarable).map(exchangeItem)),
    queues: sorted(
      queues.map((row) => ({
        ...queueItem(row, vhost),
        messages: row.ready + row.unacked,
        isProtected: row.protected === true,
      })),
    ),
    bindings: sorted(bindings.map(bindingItem)),
  };
}

const tableOf = (entry: Entry): Arguments =>
  Object.fromEntries(entry.entries().map(([name, { value }]) => [name, value])) as Arguments;

function declaredOf(fields: Record<'name' | 'durable' | 'autoDelete' | 'arguments', Entry>) {
  const name = fields.name.text();
  if (!isDeclarable({ name })) fields.name.refuse('must not be empty or start with amq.');
  const [durable, autoDelete] = [fields.durable.flag(DEFAULTS.durable), fields.autoDelete.flag(DEFAULTS.autoDelete)];
  return { name, durable, autoDelete, arguments: tableOf(fields.arguments) };
}

const READERS: Record<Kind, (entry: Entry, vhost: Vhost) => Item> = {
  policies(entry) {
    const fields = entry.fields('name', 'operator', 'pattern', 'applyTo', 'priority', 'definition');
    const operator = fields.operator.flag(DEFAULTS.operator);
    return policyItem({
      name: fields.name.text(),
      operator,
      pattern: fields.pattern.text(),
      applyTo: fields.applyTo.choice(POLICY_TARGETS, operator ? 'queues' : 'all'),
      priority: fields.priority.given ? fields.priority.integer(-32_768, 32_767) : DEFAULTS.priority,
      definition: tableOf(fields.definition),
    });
  },
  exchanges(entry) {
    const fields = entry.fields('name', 'type', 'durable', 'autoDelete', 'internal', 'arguments');
    return exchangeItem({
      ...declaredOf(fields),
      type: fields.type.text('direct'),
      internal: fields.internal.flag(DEFAULTS.internal),
    });
  },
  queues(entry, vhost) {
    const fields = entry.fields('name', 'type', 'durable', 'autoDelete', 'arguments');
    const declared = declaredOf(fields);
    const argument = declared.arguments['x-queue-type'];
    const type = fields.type.choice(QUEUE_TYPES, (argument ?? vhost.defaultQueueType) as 'classic');
    if (argument !== undefined && argument !== type) fields.type.refuse('differs from the argument x-queue-type');
    return queueItem({ ...declared, type }, vhost);
  },
  bindings(entry) {
    const fields = entry.fields('source', 'queue', 'exchange', 'routingKey', 'arguments');
    if (fields.queue.given === fields.exchange.given)
      entry.refuse('must have either queue or exchange as its destination');
    const destinationType = fields.queue.given ? 'queue' : 'exchange';
    return bindingItem({
      source: fields.source.text(),
      destinationType,
      destination: fields[destinationType].text(),
      routingKey: fields.routingKey.text(DEFAULTS.routingKey),
      arguments: tableOf(fields.arguments),
      key: '',
    });
  },
};

/** With another pattern or priority, a policy's limits may be new to some queues. */
function lossesOfPolicy(before: Item | undefined, { fields: { definition, ...scope } }: Item): string[] {
  const kept = differences(before?.fields, scope).length === 0 ? before?.fields.definition : {};
  return policyLosses(kept as Arguments, definition as Arguments);
}

type Fields = Item['fields'];

/** A queue or a policy keeps its protection unless the file names it. */
function withProtectionOf(before: Fields, fields: Fields): Fields {
  const [table, key] = 'definition' in fields ? ['definition', 'protected'] : ['arguments', 'x-protected'];
  const value = (before[table] as Arguments | undefined)?.[key];
  const isKept = table === 'definition' ? value === true : value !== undefined;
  return isKept ? { ...fields, [table]: sortedFields({ [key]: value, ...(fields[table] as Arguments) }) } : fields;
}

/** The protection is the only argument that can change. */
function withoutProtection(fields: Fields): Fields {
  const { 'x-protected': _, ...others } = (fields.arguments ?? {}) as Arguments;
  return { ...fields, arguments: others };
}

/** An app owns the virtual host of its name. */
const prunesIn = ({ prunes, apps }: Plan, vhost: string): boolean => prunes && !apps.remaining.has(vhost);

const EMPTY: Record<Kind, Item[]> = { policies: [], exchanges: [], queues: [], bindings: [] };

async function planContents(
  lists: Record<Kind, Entry>,
  plan: Plan,
  management: Management,
  vhost: Vhost,
  exists: boolean,
): Promise<void> {
  const existing = exists ? await contentsOf(management, vhost) : EMPTY;
  const add = (action: Change['action'], kind: Kind, { identity }: Item, details: string[], change: AmqpChange): void =>
    plan.add(action, `AMQP ${NOUNS[kind]}`, `${identity} in ${vhost.name}`, details, async () =>
      unlessRefused((await management.changeAll(vhost.name, [change]))[0]),
    );
  /** The types of the exchanges and queues that will exist. The default exchange takes no bindings. */
  const ends = new Map(
    [...PREDECLARED_EXCHANGES].flatMap(([name, type]) => (name ? [[`exchange ${name}`, type]] : [])),
  );
  for (const kind of KINDS) {
    const present = new Map(existing[kind].map((item) => [item.identity, item]));
    const listed = await plan.each(lists[kind], async (entry, claim) => {
      const item = READERS[kind](entry, vhost);
      const { identity, fields, declare } = item;
      claim(identity);
      ends.set(`${NOUNS[kind]} ${identity}`, String(fields.type));
      const needed =
        declare.change === 'bind'
          ? [`exchange ${declare.source}`, `${declare.destinationType} ${declare.destination}`]
          : [];
      for (const end of needed) if (!ends.has(end)) entry.refuse(`${end} is not in the file, and will not exist`);
      await entry.check(() => checkChange(declare, vhost, ends.get(needed[0] ?? '')));
      const before = present.get(identity);
      const details = differences(
        before?.fields,
        before ? withProtectionOf(before.fields, fields) : compact(fields, { ...DEFAULTS, name: fields.name }),
      );
      const isFixed = before && kind !== 'policies';
      if (isFixed && differences(withoutProtection(before.fields), withoutProtection(fields)).length > 0)
        entry.refuse(`it exists and cannot be changed (${details.join('; ')}); delete it first, or use a policy`);
      add(before ? 'change' : 'create', kind, item, kind === 'bindings' ? [] : details, declare);
      if (kind === 'policies' && details.length > 0 && existing.queues.length > 0)
        plan.destroys(lossOf(lossesOfPolicy(before, item), null));
    });
    const unlisted = existing[kind].filter(({ identity }) => !listed.has(identity));
    if (!prunesIn(plan, vhost.name)) {
      for (const { identity, fields } of unlisted) ends.set(`${NOUNS[kind]} ${identity}`, String(fields.type));
      continue;
    }
    plan.onPrune(() => {
      for (const item of unlisted) {
        if ((item.fields.definition as Arguments | undefined)?.protected === true) continue;
        if (item.isProtected) lists[kind].refuse(protectedAmqpQueue(`queue '${item.identity}'`, 'it cannot be pruned'));
        add('delete', kind, item, kind === 'queues' ? ['with all its messages'] : [], item.remove);
        if (item.messages !== undefined)
          plan.destroys({ ...lossOf(['its messages'], item.messages), ...unfinished(item.messages) });
      }
    });
  }
}

export const amqp: Section = {
  async read({ api, session }) {
    if (api.broker.settings['amqp.enabled'] === false) return [];
    const management = new Management(await session.client());
    const vhosts: object[] = [];
    const apps = await readApps(api.broker);
    for (const vhost of await listVhosts(management)) {
      const contents = await contentsOf(management, vhost);
      const defaults = (kind: Kind) => ({ ...DEFAULTS, type: kind === 'queues' ? vhost.defaultQueueType : 'direct' });
      const lists = KINDS.map((kind) => [kind, contents[kind].map(({ fields }) => compact(fields, defaults(kind)))]);
      const { name, ...record } = vhost;
      const fields = compact({ ...record, ...Object.fromEntries(lists) }, PLAIN_VHOST);
      if ((name !== '/' && !apps.has(name)) || Object.keys(fields).length > 0) vhosts.push({ vhost: name, ...fields });
    }
    return vhosts;
  },

  async plan(entry, plan) {
    if (plan.api.broker.settings['amqp.enabled'] === false) {
      if (entry.items().length > 0) entry.refuse('AMQP is off on this node; start it with amqp.enabled');
      return;
    }
    const management = new Management(await plan.session.client());
    const existing = new Map((await listVhosts(management)).map((vhost) => [vhost.name, vhost]));
    const listed = await plan.each(entry, async (item, claim) => {
      const fields = item.fields('vhost', 'description', 'tags', 'defaultQueueType', ...KINDS);
      const name = fields.vhost.text('/');
      claim(name);
      if (!isVhostName(name)) fields.vhost.refuse(VHOST_RULE);
      const before = existing.get(name);
      const base = (!prunesIn(plan, name) && before) || PLAIN_VHOST;
      const record = {
        description: fields.description.text(base.description),
        tags: fields.tags.given ? fields.tags.texts() : base.tags,
        defaultQueueType: fields.defaultQueueType.choice(QUEUE_TYPES, base.defaultQueueType),
      };
      const details = differences(before, before ? record : compact(record, PLAIN_VHOST));
      plan.add(before ? 'change' : 'create', 'AMQP virtual host', name, details, () =>
        putVhost(management, name, record),
      );
      await planContents(fields, plan, management, { ...PLAIN_VHOST, ...record, name }, before !== undefined);
    });
    const { configured } = await management.listing();
    const isKept = (name: string): boolean => listed.has(name) || plan.apps.remaining.has(name);
    // These cannot be deleted, so they are emptied.
    for (const [name, vhost] of plan.prunes ? existing : [])
      if (!isKept(name) && configured.includes(name))
        await planContents(new Entry(undefined).fields(...KINDS), plan, management, vhost, true);
    plan.onPrune(async () => {
      for (const name of existing.keys())
        if (!isKept(name) && !configured.includes(name)) {
          plan.add('delete', 'AMQP virtual host', name, ['with all its messages'], () =>
            removeVhost(plan.api.broker, plan.session, management, name),
          );
          const count = (await management.rows(name, 'queues')).reduce((sum, row) => sum + row.ready + row.unacked, 0);
          plan.destroys({ ...lossOf(['the messages of all its queues'], count), ...unfinished(count) });
        }
    });
  },
};
