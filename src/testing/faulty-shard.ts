/** Entry point of a test node's shard: an ordinary cluster shard whose transport, disk and clock obey injected faults. */
import { BroadcastChannel, getEnvironmentData } from 'node:worker_threads';
import type { Compose } from '../../runtime/threads/shard-host.ts';
import { composeClusterShard } from '../node/cluster/shard.ts';
import { injectInto } from './faulty-disk.ts';
import { FAULT_CHANNEL, type InjectedFaults, injectIntoClock } from './injected-faults.ts';

let faults = getEnvironmentData(FAULT_CHANNEL) as InjectedFaults;
const channel = new BroadcastChannel(FAULT_CHANNEL);
channel.onmessage = (event) => {
  faults = event.data as InjectedFaults;
};
channel.unref();
injectIntoClock(() => faults);

const composeWithPartitions = composeClusterShard((transport) => ({
  ...transport,
  send(to, frame) {
    if (!faults.blocked.includes(to.name)) transport.send(to, frame);
  },
}));

export const compose: Compose = (plan, where) => ({
  ...composeWithPartitions(plan, where),
  disk: (disk) => injectInto(disk, () => faults),
});
