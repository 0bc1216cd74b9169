/**
 * A simulated environment built from one seed: a clock, a network and the ports of each host. Its trace lists all disk
 * and network events in order, and equal seeds give equal traces.
 */
import type { CounterName, Counters, Disk, GaugeName, Logger, Ports } from '../ports.ts';
import { HostClock, SimulatedClock } from './clock.ts';
import { type CrashKind, SimulatedDisk } from './disk.ts';
import { Internet } from './network.ts';
import { SimulatedPool } from './pool.ts';
import { SeededRandom } from './random.ts';

export interface WorldOptions {
  readonly seed: number;
  /** Pool functions, by name. */
  readonly functions?: Readonly<Record<string, (argument: never) => unknown>>;
  readonly trace?: (line: string) => void;
  /** See `Actor.checkInvariants`. Its cost grows with an actor's state, so scripted runs with large backlogs leave it off. */
  readonly checksInvariants?: boolean;
}

export interface ThreadPorts extends Ports {
  readonly counters: SimulatedCounters;
  /**
   * Kills the thread but not its host. Its connections close; pending disk operations take effect without callbacks.
   */
  end(): void;
  /** Calls `done` when the killed thread's disk operations have finished. A real thread cannot exit before that. */
  whenQuiet(done: () => void): void;
}

export class World {
  readonly clock = new SimulatedClock();
  readonly random: SeededRandom;
  readonly internet: Internet;
  readonly #disks = new Map<string, SimulatedDisk>();
  readonly #clocks = new Map<string, HostClock>();
  readonly #options: WorldOptions;
  readonly #trace: (line: string) => void;

  constructor(options: WorldOptions) {
    this.#options = options;
    this.#trace = options.trace ?? (() => {});
    this.random = new SeededRandom(options.seed);
    this.internet = new Internet({ clock: this.clock, random: this.random.fork(), trace: this.#trace });
  }

  /** Returns the host's current disk, creating an empty one on first use. */
  disk(host: string): SimulatedDisk {
    const known = this.#disks.get(host);
    if (known !== undefined) return known;
    const trace = (line: string): void => this.#trace(`${host} ${line}`);
    const disk = new SimulatedDisk({ clock: this.clock, random: this.random.fork(), trace });
    this.#disks.set(host, disk);
    return disk;
  }

  /** Returns the host's current clock. A crash replaces it. */
  hostClock(host: string): HostClock {
    const known = this.#clocks.get(host);
    if (known !== undefined) return known;
    const clock = new HostClock(this.clock);
    this.#clocks.set(host, clock);
    return clock;
  }

  /** Creates the ports for one thread on `host`. */
  ports(host: string): ThreadPorts {
    const clock = new HostClock(this.hostClock(host));
    const network = this.internet.host(host);
    const disk = new ThreadDisk(this.disk(host));
    return {
      clock,
      random: this.random.fork(),
      disk: disk.port,
      network,
      pool: new SimulatedPool({ clock, random: this.random.fork(), functions: this.#options.functions ?? {} }),
      logger: this.#logger(host),
      counters: new SimulatedCounters(),
      checksInvariants: this.#options.checksInvariants ?? false,
      end: () => {
        disk.alive = false;
        clock.stop();
        this.internet.close(network);
      },
      whenQuiet: (done) => disk.whenQuiet(done),
    };
  }

  /** Crashes a host's clock, network and disk at once. {@link ports} restarts it with the surviving data. */
  crash(host: string, kind: CrashKind): void {
    this.#clocks.get(host)?.stop();
    this.#clocks.delete(host);
    this.internet.crash(host);
    this.#disks.set(host, this.disk(host).crash(kind));
  }

  /** Gives a crashed host an empty disk. */
  replaceDisk(host: string): void {
    this.#disks.delete(host);
  }

  #logger(host: string): Logger {
    const log =
      (level: string) =>
      (fields: Readonly<Record<string, unknown>>, message: string): void =>
        this.#trace(`${this.clock.monotonic()} ${host} ${level} ${message} ${JSON.stringify(fields)}`);
    return { debug: log('debug'), info: log('info'), warn: log('warn'), error: log('error') };
  }
}

/** Wraps a disk to drop callbacks after the thread dies. The callback is the last argument of every disk method. */
class ThreadDisk {
  alive = true;
  readonly port: Disk;
  #calls = 0;
  #quiet: (() => void) | null = null;

  constructor(disk: Disk) {
    this.port = new Proxy(disk, {
      get: (target, name: keyof Disk) => {
        const call = target[name] as (...given: unknown[]) => void;
        return (...given: unknown[]): void => {
          const done = given.pop() as (...answer: unknown[]) => void;
          this.#calls++;
          call.call(target, ...given, (...answer: unknown[]) => {
            this.#calls--;
            if (this.alive) done(...answer);
            else if (this.#calls === 0) this.#quiet?.();
          });
        };
      },
    });
  }

  whenQuiet(done: () => void): void {
    if (this.#calls === 0) done();
    else this.#quiet = done;
  }
}

/** Counters that expose their values to tests. */
export class SimulatedCounters implements Counters {
  readonly values = new Map<CounterName, number>();

  add(name: CounterName, by: number): void {
    this.values.set(name, (this.values.get(name) ?? 0) + by);
  }

  set(name: GaugeName, value: number): void {
    this.values.set(name, value);
  }
}
