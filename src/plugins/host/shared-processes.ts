/**
 * Runs built-in plugins together in one process, since most of an idle plugin's memory is Node.js itself. Each of these
 * tenants sees what looks like a process of its own. Failures separate them:
 *
 * - Only the end of its process stops a tenant that is stuck. The others first stop in order and start in a new one,
 *   and the stuck tenant runs alone from then on.
 * - If the process fails as a whole, the cause is unknown, so its tenants continue as two groups.
 */
import { startWorkerProcess, type WorkerProcess } from '../../../runtime/processes/worker-process.ts';
import type { FromWorker, OfTenant, ToWorker } from '../worker-protocol.ts';
import { type Launch, MOVED, STOP_MS_MAX, WORKER_URL } from './instance.ts';

const TENANTS_MAX = 32;
const CHECK_MS = 250;
/** How long one tenant may keep the event loop from the others. */
const SILENT_MS_MAX = 10_000;

/** Plugins with the same group share a process. */
interface Seat {
  group: symbol;
}

interface Tenant {
  readonly seat: Seat;
  readonly receive: (message: FromWorker) => void;
  readonly end: (reason: string) => void;
  /** Set once it waits for the end of the process. */
  reason?: string;
}

class SharedProcess {
  readonly group: symbol;
  readonly #process: WorkerProcess<OfTenant<ToWorker>>;
  readonly #tenants = new Map<number, Tenant>();
  #lastTenant = 0;
  #isClosing = false;
  /** Counts ticks from the first message on, so that neither the start nor a pause of the node is blamed on a tenant. */
  #silentMs = Number.NEGATIVE_INFINITY;

  constructor(group: symbol, memoryBytes: number, onEnded: () => void) {
    this.group = group;
    const receive = (message: OfTenant<FromWorker>): void => this.#receive(message);
    this.#process = startWorkerProcess(WORKER_URL, memoryBytes, receive, { worksInBulk: true, sharesMax: TENANTS_MAX });
    const timer = setInterval(() => {
      this.#silentMs += CHECK_MS;
      if (this.#silentMs > SILENT_MS_MAX && this.#tenants.size > 1)
        this.#process.kill(`the process that it shares did not respond for ${SILENT_MS_MAX} ms`);
    }, CHECK_MS);
    void this.#process.ended.then((reason) => {
      clearInterval(timer);
      onEnded();
      const halves = [Symbol(), Symbol()];
      for (const [index, tenant] of [...this.#tenants.values()].entries()) {
        if (tenant.reason === undefined) tenant.seat.group = halves[index % 2] as symbol;
        tenant.end(tenant.reason ?? reason);
      }
      this.#tenants.clear();
    });
  }

  get hasRoom(): boolean {
    return !this.#isClosing && this.#tenants.size < TENANTS_MAX;
  }

  admit(seat: Seat, receive: Tenant['receive']): WorkerProcess<ToWorker> {
    const tenant = ++this.#lastTenant;
    return {
      ended: new Promise((end) => this.#tenants.set(tenant, { seat, receive, end })),
      send: (message) => this.#process.send({ ...message, tenant }),
      kill: (reason) => this.#evict(tenant, reason),
    };
  }

  #receive(message: OfTenant<FromWorker>): void {
    const id = message.tenant as number;
    const tenant = this.#tenants.get(id);
    this.#silentMs = 0;
    if (tenant === undefined || tenant.reason !== undefined) return;
    if (message.type === 'crashed') this.#evict(id, message.reason);
    else if (message.type !== 'left') tenant.receive(message);
    else {
      tenant.reason = message.reason ?? MOVED;
      if (this.#endIfUnused()) return;
      this.#tenants.delete(id);
      tenant.end(tenant.reason);
    }
  }

  #evict(id: number, reason: string): void {
    const tenant = this.#tenants.get(id);
    if (tenant === undefined || tenant.reason !== undefined) return;
    tenant.reason = reason;
    tenant.seat.group = Symbol();
    if (this.#endIfUnused() || this.#isClosing) return;
    this.#isClosing = true;
    for (const other of this.#tenants.keys()) this.#process.send({ type: 'stop', tenant: other });
    setTimeout(() => this.#process.kill('it did not stop in time'), STOP_MS_MAX).unref();
  }

  #endIfUnused(): boolean {
    if ([...this.#tenants.values()].some(({ reason }) => reason === undefined)) return false;
    this.#isClosing = true;
    this.#process.kill('it is no longer used');
    return true;
  }
}

export class SharedProcesses {
  readonly #common = Symbol();
  readonly #processes = new Set<SharedProcess>();

  /** Returns the launcher of one plugin, which remembers the plugin's group across its restarts. */
  launcher(): Launch {
    const seat: Seat = { group: this.#common };
    return ({ memoryBytes }, receive) => {
      const process: SharedProcess =
        [...this.#processes].find(({ group, hasRoom }) => hasRoom && group === seat.group) ??
        new SharedProcess(seat.group, memoryBytes, () => this.#processes.delete(process));
      this.#processes.add(process);
      return process.admit(seat, receive);
    };
  }
}
