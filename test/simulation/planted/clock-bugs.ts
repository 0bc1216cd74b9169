/** Bugs that the clock simulation or its scripted tests must catch. */
import type { PlantedBug } from './bugs.ts';

const workload = 'clocks';

export const clockBugs: readonly PlantedBug[] = [
  {
    name: 'clocks: a starting node trusts its own clock',
    file: 'actors/clock-keeper.ts',
    old: 'if (!time.isSet) time.adopt(aheadMs, broker.steps);',
    planted: 'if (!time.isSet) time.adopt(time.skewMs, broker.steps);',
    why: 'a node whose clock is ahead expires what it leads',
    test: 'test/simulation/clocks/steps.test.ts',
  },
  {
    name: 'clocks: a step counts as age',
    file: 'runtime/broker-time.ts',
    old: 'if (ms > 0) this.#setSteps([...this.steps, [to, ms]]);',
    planted: '',
    why: 'messages and sessions expire early after a forward step',
    workload,
    mode: 'standalone',
  },
  {
    name: 'clocks: leases ignore a step',
    file: 'actors/queue-coordinator/engine.ts',
    old: 'if (!this.replaying) this.#shiftTimers(Math.round(skipped), 0, stepped === 0);',
    planted: '',
    why: 'a forward step ends leases, and a step back holds them',
    workload,
    mode: 'standalone',
  },
  {
    name: 'clocks: the schedule ignores a step back',
    file: 'src/core/delivery/schedule/schedule.ts',
    old: 'target.waiting.delays.shift(ms);',
    planted: 'target.waiting.delays.shift(Math.max(0, ms));',
    why: 'delayed messages stall',
    workload,
    mode: 'standalone',
  },
];
