/** Lets the groups of the simulated cluster reach the default retention of offsets, which takes too long to simulate. */
import { mock } from 'node:test';
import { BrokerTime } from '../../../runtime/broker-time.ts';
import { advance, call } from './rocketmq-cluster.ts';

const MONTH_MS = 30 * 86_400_000;
const SCAN_MS = 600_000;

export function unsetOffsetRetention(): void {
  call({ call: 'alterSettings', changes: [{ key: 'groups.offsetRetentionMs', value: null }], validateOnly: false });
  advance(1_000);
}

/** The first scan finds a group unused, and the second expires it. */
export function scanAfterAMonth(): void {
  const later = mock.method(BrokerTime.prototype, 'expiryTime', function (this: BrokerTime, lifetimeMs: number) {
    return this.now() + (lifetimeMs === 7 * 86_400_000 ? MONTH_MS : 0);
  });
  advance(2.1 * SCAN_MS);
  later.mock.restore();
}
