/** A shard's port to the remote storage service on the main thread. */

import { CallChannel, openChannel } from '../../../runtime/threads/call-channel.ts';
import { failed } from '../../model/faults.ts';
import type { RemoteCall, RemotePort } from '../../model/topics/remote.ts';
import type { StoreProblem } from '../../model/topics/store-problem.ts';
import type { RemoteSettings } from '../../settings/remote.ts';
import { returnLoan } from './download-ring.ts';
import { probeChannelOf, type StoreFailures } from './failures.ts';

/** Per shard. Changes need no limit, because each remote log has at most one in progress. */
const PENDING_READS_MAX = 1_024;

export function remotePort(name: string, shard: number, settings: RemoteSettings, failures: StoreFailures): RemotePort {
  const channel = new CallChannel<RemoteCall>(`${name}.${shard}`);
  openChannel<StoreProblem | null>(probeChannelOf(name), (problem) => failures.probed(problem));
  let reads = 0;
  return {
    intervalMs: settings['remote.intervalMs'],
    backlogBytesMax: settings['remote.backlogBytesMax'],
    returnLoan,
    call(call: RemoteCall, done) {
      const weight = call.type === 'read' || call.type === 'find' ? 1 : 0;
      if (reads + weight > PENDING_READS_MAX)
        return done(failed('OVERLOADED', 'too many reads are waiting for the remote store'));
      reads += weight;
      failures.started(call);
      channel.call(call, (result) => {
        reads -= weight;
        failures.ended(call, result);
        done(result);
      });
    },
  };
}
