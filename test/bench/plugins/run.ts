/** `npm run bench -- plugins`: interceptors and keyed actors. */
import { homedir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { measureLateness, measureMillion } from './actors.ts';
import { measureAsks } from './asks.ts';
import { measureCallers } from './callers.ts';
import { measureCounting } from './counting.ts';
import { measureInterceptors } from './interceptors.ts';
import { hasOnlyLoopback, runIsolated } from './restate.ts';

const HELP = `Usage: npm run bench -- plugins [SECONDS] [options]
SECONDS is the length of each run through an interceptor (default 6), or of the callers (default 3).

  --only NAME     interceptors, counting, callers, asks, million or lateness; may be repeated
  --runs N        measured rounds of counting and callers, after two for warming up (default 5)
  --no-peers      leave out Restate, which is installed from npm, and Kafka Streams, which needs the programs of "bench kafka"
  --tools FOLDER  where the peers are installed (default ~/.cache/callboard-bench)`;

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    only: { type: 'string', multiple: true },
    runs: { type: 'string', default: '5' },
    'no-peers': { type: 'boolean' },
    tools: { type: 'string', default: join(homedir(), '.cache', 'callboard-bench') },
    help: { type: 'boolean' },
  },
});

const tools = values['no-peers'] ? undefined : values.tools;

const WORKLOADS: Record<string, () => Promise<void>> = {
  interceptors: () => measureInterceptors(1_000 * Number(positionals[0] ?? 6)),
  counting: () => measureCounting(Number(values.runs), tools),
  callers: async () => {
    const [seconds = '3'] = positionals;
    if (tools === undefined || hasOnlyLoopback()) await measureCallers(Number(values.runs), Number(seconds), tools);
    else runIsolated(tools, [seconds, '--only=callers', `--runs=${values.runs}`, `--tools=${tools}`]);
  },
  asks: measureAsks,
  million: measureMillion,
  lateness: measureLateness,
};

const names = values.only ?? Object.keys(WORKLOADS);
if (values.help || !names.every((name) => name in WORKLOADS)) {
  console.log(HELP);
  process.exitCode = values.help ? 0 : 2;
} else for (const name of names) await WORKLOADS[name]?.();
