/** Passes a fetch session's reads through its filter, in a job thread so that other clients are not delayed. */

import type { FilteredBatches, FilterJob } from '../../src/log/search/filter-batches.ts';
import type { Result } from '../../src/model/faults.ts';
import type { PartitionResponse } from '../partition/contract.ts';
import type { Jobs } from './jobs.ts';

type OnRead = (
  response: Extract<PartitionResponse, { type: 'records' | 'refused' }> & { readonly scannedBytes?: number },
) => void;

export function filtering(jobs: Jobs, filter: string, then: OnRead): OnRead {
  if (filter === '') return then;
  return (response) => {
    if (response.type === 'refused' || response.bytes.length === 0) return then(response);
    const { lease, bytes, ...read } = response;
    jobs.run('filterFetched', { bytes, filter } satisfies FilterJob, (failure, result) => {
      lease?.release();
      const filtered = (failure === null ? result : { ok: false, fault: failure }) as Result<FilteredBatches>;
      if (filtered.ok) then({ ...read, ...filtered.value, scannedBytes: bytes.length });
      else then({ type: 'refused', request: read.request, fault: filtered.fault });
    });
  };
}
