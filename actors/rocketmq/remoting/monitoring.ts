/** The broker's configuration, runtime figures and rates, as rocketmq-dashboard and rocketmq-exporter ask for them. */

import { quoteShort } from '../../../src/base/text.ts';
import { GIB } from '../../../src/model/limits.ts';
import { invalid } from '../../../src/protocols/rocketmq/errors.ts';
import { jsonResponse } from '../../../src/protocols/rocketmq/fields.ts';
import { type Outgoing, VERSION } from '../../../src/protocols/rocketmq/frame.ts';
import { BROKER_NAME, groupName, topicName } from '../../../src/protocols/rocketmq/names.ts';
import type { Task } from '../../messaging/task.ts';
import { type Caller, DEFAULT_QUEUES } from '../caller.ts';
import type { Counts, Period, StatisticsKey } from '../contract.ts';
import { askStatistics } from '../tally.ts';
import type { Exchange } from './peer.ts';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;
/** RocketMQ reports the broker's rates over these three periods. */
const RATE_PERIODS_MS = [10_000, MINUTE_MS, 10 * MINUTE_MS];

const STATISTICS = new Map<string, readonly [kind: 'put' | 'get' | 'back', scope: string, unit: keyof Counts]>([
  ['TOPIC_PUT_NUMS', ['put', 'topic', 'messages']],
  ['TOPIC_PUT_SIZE', ['put', 'topic', 'bytes']],
  ['GROUP_GET_NUMS', ['get', 'group', 'messages']],
  ['GROUP_GET_SIZE', ['get', 'group', 'bytes']],
  ['SNDBCK_PUT_NUMS', ['back', 'group', 'messages']],
  ['BROKER_PUT_NUMS', ['put', 'broker', 'messages']],
  ['BROKER_GET_NUMS', ['get', 'broker', 'messages']],
]);

/** These describe parts of RocketMQ that Callboard does not have, but rocketmq-exporter fails without any one of them. */
const ABSENT_PARTS = [
  ...['send', 'pull', 'query'].flatMap((pool) =>
    ['Size', 'Capacity', 'HeadWaitTimeMills'].map((figure) => `${pool}ThreadPoolQueue${figure}`),
  ),
  'commitLogMinOffset',
  'dispatchBehindBytes',
  'dispatchMaxBuffer',
  'getMessageEntireTimeMax',
  'pageCacheLockTimeMills',
  'putMessageEntireTimeMax',
  'remainHowManyDataToFlush',
  'remainTransientStoreBufferNumbs',
  'startAcceptSendRequestTimeStamp',
];

function* readPeriods({ session }: Caller, keys: StatisticsKey[], periodsMs: number[]): Task<Period[][]> {
  return (yield* askStatistics(session, { type: 'read', keys, periodsMs })) as Period[][];
}

const rateOf = (period: Period | undefined, unit: keyof Counts): number =>
  period === undefined ? 0 : (1_000 * period[unit]) / period.ms;

/** The messages per second that a group has been given from these topics during the last minute. */
export function* consumeRate(caller: Caller, group: string, topics: readonly number[]): Task<number> {
  const keys = topics.map((topic) => `get ${topic} ${group}` as const);
  return (yield* readPeriods(caller, keys, [MINUTE_MS])).reduce((sum, [minute]) => sum + rateOf(minute, 'messages'), 0);
}

/** The key is a topic, `topic@group`, or for the broker's own figures the cluster's name. */
export function* brokerStatistics({ fields, caller }: Exchange): Task<Outgoing> {
  const name = fields.text('statsName');
  const [kind, scope, unit] = STATISTICS.get(name) ?? [];
  if (kind === undefined || unit === undefined)
    throw invalid(`statsName must be one of ${[...STATISTICS.keys()].join(', ')}, got ${quoteShort(name)}`);
  let key = kind as StatisticsKey;
  if (scope === 'broker') caller.requireCluster('describe');
  else {
    const [topic = '', groupText = ''] = fields.text('statsKey').split('@');
    const group = scope === 'group' ? groupName(groupText) : '';
    if (group !== '') caller.require('describe', 'group', group);
    const { id } = yield* caller.topic(topicName(topic), 'describe');
    key = kind === 'put' ? `put ${id}` : `${kind} ${id} ${group}`;
  }
  const [periods = []] = yield* readPeriods(caller, [key], [MINUTE_MS, HOUR_MS, DAY_MS]);
  const [statsMinute, statsHour, statsDay] = periods.map((period) => ({
    sum: period[unit],
    tps: rateOf(period, unit),
    avgpt: period[unit] / Math.max(1, period.requests),
  }));
  return jsonResponse({ statsMinute, statsHour, statsDay });
}

/** Days begin at midnight UTC. */
function* trafficFigures(caller: Caller): Task<Record<string, string | number>> {
  const todayMs = caller.now % DAY_MS;
  // Half an hour less still selects the first hour of the day, also if the coordinator's clock differs.
  const days = [todayMs, todayMs + DAY_MS].map((ms) => Math.max(0, ms - HOUR_MS / 2));
  const periods = yield* readPeriods(caller, ['put', 'get', 'miss'], [...RATE_PERIODS_MS, ...days]);
  const [put = [], get = [], miss = []] = periods;
  const rates = (unit: keyof Counts, ...series: Period[][]): string =>
    RATE_PERIODS_MS.map((_, index) => series.reduce((sum, one) => sum + rateOf(one[index], unit), 0).toFixed(2)).join(
      ' ',
    );
  const totals = (name: string, [, , , today, twoDays]: Period[]) => ({
    [`msg${name}TotalTodayNow`]: today?.total.messages ?? 0,
    [`msg${name}TotalTodayMorning`]: today === undefined ? 0 : today.total.messages - today.messages,
    [`msg${name}TotalYesterdayMorning`]: twoDays === undefined ? 0 : twoDays.total.messages - twoDays.messages,
  });
  const { messages = 0, bytes = 0 } = put[0]?.total ?? {};
  return {
    putTps: rates('messages', put),
    getTransferredTps: rates('messages', get),
    // The spelling of RocketMQ 4.
    getTransferedTps: rates('messages', get),
    getFoundTps: rates('requests', get),
    getMissTps: rates('requests', miss),
    getTotalTps: rates('requests', get, miss),
    ...totals('Put', put),
    ...totals('Get', get),
    putMessageTimesTotal: messages,
    putMessageSizeTotal: bytes,
    putMessageAverageSize: bytes / Math.max(1, messages),
    commitLogMaxOffset: bytes,
  };
}

export function* runtimeInfo({ caller }: Exchange): Task<Outgoing> {
  const { version, startedAt, storage } = yield* caller.call({ call: 'node' });
  const { topics } = yield* caller.session.call({ call: 'topics' });
  const { now } = caller;
  const gib = (bytes: number): string => `${(bytes / GIB).toFixed(1)} GiB`;
  const diskRatio = 1 - storage.freeBytes / storage.totalBytes;
  const figures = {
    ...Object.fromEntries(ABSENT_PARTS.map((name) => [name, 0])),
    ...(yield* trafficFigures(caller)),
    brokerActive: !storage.refusingWrites,
    brokerVersion: VERSION,
    brokerVersionDesc: `Callboard ${version}`,
    bootTimestamp: startedAt,
    runtime: `[ ${Math.floor((now - startedAt) / 1_000)} seconds ]`,
    commitLogDiskRatio: diskRatio,
    consumeQueueDiskRatio: diskRatio,
    commitLogDirCapacity: `Total : ${gib(storage.totalBytes)}, Free : ${gib(storage.freeBytes)}.`,
    // A bound from the ages and retention times of the topics, which saves asking every partition.
    earliestMessageTimeStamp: topics.reduce(
      (earliest, { createdAt, settings: { retentionMs } }) =>
        Math.min(earliest, Math.max(createdAt, retentionMs < 0 ? 0 : now - retentionMs)),
      now,
    ),
    // RocketMQ's value while it has no measurements.
    putMessageDistributeTime: null,
  };
  const table = Object.fromEntries(Object.entries(figures).map(([name, value]) => [name, String(value)]));
  return jsonResponse({ table });
}

/** The settings that have a counterpart in RocketMQ, as a Java properties file. */
export function brokerConfig({ caller, peer }: Exchange): Outgoing {
  caller.requireCluster('describeConfigs');
  const { options, security } = caller.session;
  const portAt = peer.brokerAddress.lastIndexOf(':');
  const config = {
    brokerClusterName: options.clusterName,
    brokerName: BROKER_NAME,
    brokerId: 0,
    brokerIP1: peer.brokerAddress.slice(0, portAt),
    listenPort: peer.brokerAddress.slice(portAt + 1),
    namesrvAddr: peer.brokerAddress,
    aclEnable: security.enabled,
    autoCreateTopicEnable: options.autoCreate,
    autoCreateSubscriptionGroup: true,
    defaultTopicQueueNums: DEFAULT_QUEUES,
    enablePropertyFilter: true,
    maxMessageSize: options.bodyBytesMax,
    messageDelayLevel: options.delayLevelsMs.map((ms) => `${ms / 1_000}s`).join(' '),
    timerWheelEnable: true,
    traceOn: true,
  };
  const lines = Object.entries(config).map(([name, value]) => `${name}=${value}\n`);
  return { fields: { version: '{"counter":0,"timestamp":0}' }, body: Buffer.from(lines.join('')) };
}
