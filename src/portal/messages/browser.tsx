/** The message browser: seek, search, decode and download. */
import { useState } from 'preact/hooks';
import { path, withQuery } from '../api.ts';
import { Select, TimeInput } from '../components/field.tsx';
import { Card, Empty } from '../components/layout.tsx';
import { Search } from '../components/table.tsx';
import { useUrlState } from '../url-state.ts';
import { MessageResults } from './results.tsx';

const STARTS = {
  newest: 'Newest first',
  live: 'Live',
  oldest: 'Oldest first',
  offset: 'From offset',
  timestamp: 'From time',
};
/** The API merges at most this many partitions. */
const MERGED_PARTITIONS_MAX = 256;
const ALL = 'all';

export function MessageBrowser({ topic, partitions, version }: { topic: string; partitions: number; version: number }) {
  const isMerged = partitions <= MERGED_PARTITIONS_MAX;
  const choices = Object.fromEntries([
    ...(isMerged ? [[ALL, 'All partitions']] : []),
    ...Array.from({ length: partitions }, (_, index) => [`p${index}`, `Partition ${index}`]),
  ]);
  const [partition, setPartition] = useUrlState('partition', isMerged ? ALL : 'p0');
  const [start, setStart] = useUrlState('start', 'newest');
  const [at, setAt] = useUrlState('at');
  const [search] = useUrlState('search');
  const [filter] = useUrlState('filter');
  const [reloads, setReloads] = useState(0);
  const live = start === 'live';
  const url = withQuery(path`/topics/${topic}/messages`, {
    order: live || start === 'newest' ? 'newest' : 'oldest',
    partition: /\d+/.exec(partition)?.[0],
    search,
    filter,
    peek: true,
    ...(at && start === 'offset' && { offset: at }),
    ...(at && start === 'timestamp' && { timestamp: Date.parse(at) }),
  });
  const position = {
    value: at,
    onChange: (event: Event) => setAt((event.target as HTMLInputElement).value),
  };
  const empty =
    search || filter || at ? (
      <Empty title="No matching messages">
        {filter.includes('"') && "Double quotes name a header. Write text in single quotes, as in $.order = 'O777'."}
      </Empty>
    ) : (
      <Empty title="No messages yet" command={`callboard pub ${topic} hello`}>
        Choose “Send message”, or use any client.
      </Empty>
    );
  return (
    <Card>
      <div class="toolbar">
        <Search label="Search key, value, headers" />
        <Search label="Filter, such as $.temp > 30" name="filter" />
        <Select aria-label="Partitions" options={choices} value={partition} onChange={setPartition} />
        <Select
          aria-label="Start"
          options={STARTS}
          value={start}
          onChange={(chosen) => {
            setAt('');
            setStart(chosen);
          }}
        />
        {start === 'offset' && <input type="number" min={0} aria-label="Offset" placeholder="Offset" {...position} />}
        {start === 'timestamp' && <TimeInput label="Time" value={at} onChange={setAt} />}
        <span class="grow" />
        <button type="button" onClick={() => setReloads(reloads + 1)}>
          Refresh
        </button>
      </div>
      <MessageResults url={url} live={live} version={version + reloads} empty={empty} />
    </Card>
  );
}
