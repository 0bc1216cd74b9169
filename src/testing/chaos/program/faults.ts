/** The faults of the program's processes and connections. */
import type { LinkScenario, ProgramScenario } from '../../../model/operations/chaos.ts';
import type { Run } from '../parts.ts';
import { prepareTraces, spread } from '../verdict/traces.ts';
import type { LinkCondition } from './links.ts';
import type { ProgramProcess } from './program.ts';
import { terminator } from './termination.ts';

const LINK_FAULTS: Readonly<
  Record<LinkScenario, LinkCondition & { readonly lengths: number; readonly resets?: true }>
> = {
  reset: { lengths: 0, resets: true },
  'lost-response': { held: ['down'], lengths: 1, resets: true },
  silence: { held: ['up', 'down'], lengths: 2, resets: true },
  delay: { delayMs: 500, lengths: 2 },
  'thin-link': { bytesPerSecond: 4_000, lengths: 2 },
};

const DELIVERY_WAIT_MS = 1_000;
/** How long after a delivery a process is hit. The faults take turns, for quick handlers and for slow ones. */
const HANDLER_MS_MAX = [12, 250, 40];
/** Time for the acknowledgements that a frozen process has already sent to take effect. */
const SETTLE_MS = 500;
const REFRESH_MS_MAX = 2_000;
const TRACED_AT_KILL = 6;
/** Kubernetes waits as long after SIGTERM. */
const GRACE_MS = 30_000;
const PAUSE_MS_MIN = 5_000;
const PAUSE_MS_MAX = 120_000;
/** Time for another copy to take over the paused one's messages. */
const TAKEOVER_MS = 2_000;

/** A fault tests most while a message is in flight. Resolves with the process that has just got one, if there is any. */
async function nextDelivery({ traffic, history, sleep }: Run): Promise<number | undefined> {
  if (!history.hasConsumer) return undefined;
  const delivered = new Promise<number | undefined>((resolve) => {
    traffic.onDelivery = ({ connection }) => resolve(connection.process);
  });
  const process = await Promise.race([delivered, sleep(DELIVERY_WAIT_MS)]);
  traffic.onDelivery = undefined;
  return process ?? undefined;
}

export async function injectLinkFault(run: Run, kind: LinkScenario, lengthMs: number): Promise<void> {
  const { links, history } = run;
  const { lengths, resets, ...condition } = LINK_FAULTS[kind];
  await nextDelivery(run);
  const fromMs = history.elapsedMs;
  links.condition = condition;
  try {
    if (lengths > 0) await run.sleep(lengths * lengthMs);
    if (resets) links.reset();
  } finally {
    links.condition = {};
    history.faults.push({ kind, node: null, fromMs, toMs: history.elapsedMs });
  }
}

/** @param choice a seeded number, which decides the moment, and the copy unless one is getting messages. */
export async function injectProgramFault(run: Run, kind: ProgramScenario, choice: number): Promise<void> {
  const { program, history } = run;
  if (kind === 'kill-program' && history.hasConsumer)
    await prepareTraces(run.adminApis[0], run.load.destination.topic.name);
  const busy = await nextDelivery(run);
  const turn = history.faults.filter((fault) => fault.kind === kind).length % HANDLER_MS_MAX.length;
  await run.sleep(1 + (choice % (HANDLER_MS_MAX[turn] as number)));
  const all = [...(program?.processes ?? [])];
  const victim = all.find(({ number }) => number === busy) ?? all[choice % all.length];
  if (victim === undefined) return;
  const fromMs = history.elapsedMs;
  try {
    if (kind === 'pause-program') return await pause(run, victim);
    await (kind === 'sigterm' ? terminate(run, victim) : kill(run, victim, fromMs));
    program?.start(victim.copy);
  } finally {
    history.faults.push({ kind, node: null, process: victim.number, fromMs, toMs: history.elapsedMs });
  }
}

/**
 * Freezes the process first, and traces its unprocessed messages while its connections are still open. That tells a message
 * which the program has acknowledged from one which the broker drops when the connection ends.
 */
async function kill(run: Run, victim: ProgramProcess, frozenAtMs: number): Promise<void> {
  const { history, traffic, tracesAtKill } = run;
  victim.endedBy = 'kill';
  victim.group.signal('SIGSTOP');
  await Promise.all([run.sleep(SETTLE_MS), Promise.race([run.results?.refresh(), run.sleep(REFRESH_MS_MAX)])]);
  const held = history.consumer.missing(history.produced).filter((id) => {
    const last = traffic.arrivalsOf(id).at(-1);
    return (
      last !== undefined &&
      last.connection.closedAtMs === undefined &&
      (last.connection.process ?? victim.number) === victim.number
    );
  });
  const begun = held.filter((id) => (traffic.arrivalsOf(id).at(-1)?.atMs ?? 0) <= frozenAtMs);
  const traced = new Set([...begun.slice(0, 2), ...spread(begun, TRACED_AT_KILL - 2), ...held.slice(-1)]);
  await Promise.all(
    [...traced].map(async (id) => {
      const trace = await run.trace(id);
      if (trace !== undefined) tracesAtKill.set(id, trace);
    }),
  );
  await victim.group.kill();
}

async function terminate({ history, program, sleep, waiting }: Run, victim: ProgramProcess): Promise<void> {
  victim.endedBy = 'sigterm';
  const signal = victim.group.pid === undefined ? undefined : terminator(victim.group.pid);
  waiting(`for process ${victim.number} to end`);
  for (
    const deadline = performance.now() + GRACE_MS;
    program?.processes.has(victim) && performance.now() < deadline;
  ) {
    signal?.();
    await sleep(50);
  }
  waiting('');
  if (program?.processes.has(victim))
    history.notes.add(`the program was still running ${GRACE_MS / 1_000} s after SIGTERM, and was killed`);
  await victim.group.kill();
}

/** Lasts until the longest lease has ended, and until a group has noticed that one of its members is silent. */
async function pause({ client, options, history, sleep, waiting }: Run, victim: ProgramProcess): Promise<void> {
  const admin = client.admin();
  const members = async (): Promise<string[]> => {
    const groups = (await admin.listGroups()).filter(({ group }) => !/^(plugin|connector)\./.test(group));
    const described = await Promise.all(groups.map(({ group }) => admin.describeGroup(group)));
    return described.flatMap((group) => group.members.map(({ member }) => member));
  };
  const startedAt = performance.now();
  victim.group.signal('SIGSTOP');
  try {
    if (options.pauseMs !== undefined) return await sleep(options.pauseMs);
    waiting(`for the lease or session of the paused process ${victim.number} to end`);
    const before = await members();
    await sleep(SETTLE_MS);
    const { queues } = await client.call({ call: 'listQueues' });
    const leaseMs = Math.max(
      PAUSE_MS_MIN - TAKEOVER_MS,
      ...queues.map(({ leased, settings }) => (leased > 0 ? settings.leaseMs : 0)),
    );
    let isMember = before.length > 0;
    while (isMember || performance.now() - startedAt < leaseMs) {
      if (performance.now() - startedAt > PAUSE_MS_MAX) {
        history.notes.add(
          `a pause of ${PAUSE_MS_MAX / 1_000} s did not outlast the program's lease or session; --pause sets its length`,
        );
        return;
      }
      await sleep(500);
      const present = await members().catch(() => before);
      isMember &&= before.every((member) => present.includes(member));
    }
    await sleep(TAKEOVER_MS);
  } finally {
    victim.group.signal('SIGCONT');
    waiting('');
  }
}
