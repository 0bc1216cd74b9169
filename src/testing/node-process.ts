/** Entry point of a test node's process. It takes its settings and faults from its parent, and ends when the parent does. */

import { once } from 'node:events';
import { BroadcastChannel, getEnvironmentData, setEnvironmentData } from 'node:worker_threads';
import { installModuleResolver } from '../../runtime/module-resolver.ts';
import { keepCompiled, tuneEngine } from '../../runtime/threads/v8-tuning.ts';

import { FAULT_CHANNEL, type InjectedFaults, injectIntoClock } from './injected-faults.ts';

process.on('disconnect', () => process.kill(process.pid, 'SIGKILL'));
installModuleResolver();
const [{ resolveSettings, thisMachine }, { runNode }] = await Promise.all([
  import('../settings/config.ts'),
  import('../node.ts'),
]);
process.send?.('configure');
const [{ flags, faults }] = await once(process, 'message');
const channel = new BroadcastChannel(FAULT_CHANNEL);
setEnvironmentData(FAULT_CHANNEL, faults);
injectIntoClock(() => getEnvironmentData(FAULT_CHANNEL) as InjectedFaults);
process.on('message', (changed: InjectedFaults) => {
  setEnvironmentData(FAULT_CHANNEL, changed);
  channel.postMessage(changed);
});

const { settings } = resolveSettings({ flags, machine: thisMachine() });
const node = await runNode(
  settings,
  settings['cluster.join'] ? { shardUrl: import.meta.url.replace(/node-process(?=\.\w+$)/, 'faulty-shard') } : {},
);
tuneEngine(settings.memory);
keepCompiled();
for (const signal of ['SIGTERM', 'SIGINT']) process.on(signal, () => void node.stop().catch(console.error));
// The parent decides what a hangup means, and this process ends with it.
process.on('SIGHUP', () => undefined);
process.send?.('listening');
const failure = await node.ended;
if (failure !== null) console.error(failure);
process.exit(failure === null ? 0 : 1);
