/** The topics and consumers of the application that the operator's test runs. */

/** In some seeds, this app owns the names that have its prefix. */
export const APP = 'shop';
export const isAppsName = (name: string): boolean => name.startsWith(`${APP}.`);

/** The settings of each topic that the load writes to, apart from those of the remote store, which a seed draws. */
export const TOPICS: Readonly<Record<string, Readonly<Record<string, string | boolean>>>> = {
  'shop.orders': {},
  payments: {},
  'shop.reminders': {},
  'shop.mails': {},
  'shop.invoices': {},
  'shop.transfers': {},
  clicks: { keepUnconsumed: true },
  readings: { keepUnconsumed: true },
  events: { keepUnconsumed: true, mqttPrefix: 'events', amqpExchange: 'events' },
};
export const ALL_TOPICS = Object.keys(TOPICS);
export const PARTITIONS = 2;

export const keepsUnconsumed = (topic: string): boolean => TOPICS[topic]?.keepUnconsumed === true;

export type Kind = 'group' | 'queue' | 'jobs' | 'share' | 'mqtt' | 'amqp' | 'plugin' | 'actors' | 'connector';

export interface Consumer {
  readonly name: string;
  readonly kind: Kind;
  readonly sources: readonly string[];
  /** The topics in which it keeps its state, its dead letters or its messages in transit. */
  readonly owns: readonly string[];
  /** The group that has its offsets. */
  readonly group?: string;
  /** The name that the `dlq` commands take, if some of its messages become dead letters. */
  readonly deadLetters?: string;
  /** Otherwise it may repeat the messages that it has not committed. */
  readonly isExactlyOnce?: boolean;
  /** A queue with `ordered: key`. */
  readonly isOrdered?: boolean;
}

export const CONSUMERS: readonly Consumer[] = [
  { name: 'shop.billing', kind: 'group', sources: ['shop.orders'], owns: [], group: 'shop.billing' },
  { name: 'shop.notifier', kind: 'group', sources: ['shop.reminders'], owns: [], group: 'shop.notifier' },
  {
    name: 'shop.shipping',
    kind: 'queue',
    sources: ['shop.orders'],
    owns: ['shop.shipping.dlq', 'shop.shipping.retry'],
    deadLetters: 'shop.shipping',
  },
  {
    name: 'shop.mails',
    kind: 'jobs',
    sources: ['shop.mails'],
    owns: ['shop.mails.dlq', 'shop.mails.results'],
    deadLetters: 'shop.mails',
  },
  { name: 'shop.postings', kind: 'queue', sources: ['shop.transfers'], owns: [], isOrdered: true },
  { name: 'shop.printer', kind: 'share', sources: ['shop.invoices'], owns: [] },
  { name: 'meter', kind: 'mqtt', sources: ['events'], owns: [] },
  { name: 'audit', kind: 'amqp', sources: ['events'], owns: [] },
  {
    name: 'totals',
    kind: 'plugin',
    sources: ['payments'],
    owns: ['plugin.totals.state.payments'],
    group: 'plugin.totals',
    isExactlyOnce: true,
  },
  {
    name: 'accounts',
    kind: 'actors',
    sources: ['payments'],
    owns: ['plugin.accounts.state', 'plugin.accounts.repartition', 'plugin.accounts.inbox', 'plugin.accounts.control'],
    group: 'plugin.accounts',
    isExactlyOnce: true,
  },
  {
    name: 'db',
    kind: 'connector',
    sources: ['shop.orders'],
    owns: [],
    group: 'plugin.connector-db',
    isExactlyOnce: true,
  },
  {
    name: 'hook',
    kind: 'connector',
    sources: ['shop.orders', 'clicks'],
    owns: ['plugin.connector-hook.dlq', 'plugin.connector-hook.retry'],
    group: 'plugin.connector-hook',
    deadLetters: 'plugin.connector-hook',
  },
  {
    name: 'uplink',
    kind: 'connector',
    sources: ['shop.orders', 'readings'],
    owns: [],
    group: 'plugin.connector-uplink',
  },
];

export function consumerNamed(name: string): Consumer {
  const consumer = CONSUMERS.find((one) => one.name === name);
  if (consumer === undefined) throw new Error(`the application has no consumer ${name}`);
  return consumer;
}

export const isPlugin = ({ kind }: Consumer): boolean => kind === 'plugin' || kind === 'actors';
export const isConnector = ({ kind }: Consumer): boolean => kind === 'connector';
export const isQueue = ({ kind }: Consumer): boolean => kind === 'queue' || kind === 'jobs';
/** The `queue` commands also take a share group. */
export const hasQueue = (consumer: Consumer): boolean => isQueue(consumer) || consumer.kind === 'share';
/** A component runs inside the broker, and any other consumer is a client. */
export const isComponent = (consumer: Consumer): boolean => isPlugin(consumer) || isConnector(consumer);

/** Whether the topic's age limit spares the consumer's unfinished messages. By default, groups follow retention. */
export const retentionWaitsFor = ({ kind }: Consumer, topic: string): boolean =>
  keepsUnconsumed(topic) || (kind !== 'group' && kind !== 'share');

/** The group `shop.billing` uses kafkajs instead. */
export const isJavaScriptGroup = ({ kind, name }: Consumer): boolean => kind === 'group' && name !== 'shop.billing';

export const readersOf = (topic: string): Consumer[] => CONSUMERS.filter(({ sources }) => sources.includes(topic));
export const ownerOf = (topic: string): Consumer | undefined => CONSUMERS.find(({ owns }) => owns.includes(topic));
