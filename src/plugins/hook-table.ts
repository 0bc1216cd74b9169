/**
 * The hooks of the node's plugins, in memory that the main thread writes and every shard reads. A new or restarted
 * shard therefore never accepts a publish before it knows the interceptors.
 */

import { NO_HOOKS, type PluginHooks } from '../model/components/plugins.ts';
import { MIB } from '../model/limits.ts';

/** The version is odd while the text is being written. */
const [VERSION, LENGTH] = [0, 1];

export class HookTable {
  readonly memory: SharedArrayBuffer;
  readonly #header: Int32Array;
  readonly #text: Buffer;
  #version = 0;
  #hooks = NO_HOOKS;

  constructor(memory = new SharedArrayBuffer(2 * MIB)) {
    this.memory = memory;
    this.#header = new Int32Array(memory, 0, 2);
    this.#text = Buffer.from(memory, this.#header.byteLength);
  }

  write(hooks: PluginHooks): void {
    Atomics.add(this.#header, VERSION, 1);
    Atomics.store(this.#header, LENGTH, this.#text.write(JSON.stringify(hooks)));
    Atomics.add(this.#header, VERSION, 1);
  }

  read(): PluginHooks {
    for (;;) {
      const version = Atomics.load(this.#header, VERSION);
      if (version === this.#version) return this.#hooks;
      const text = this.#text.toString('utf8', 0, Atomics.load(this.#header, LENGTH));
      // On arm64, the plain read of the text could be ordered after an atomic load, but not after an atomic write.
      if (version % 2 === 1 || version !== Atomics.add(this.#header, VERSION, 0)) continue;
      this.#hooks = JSON.parse(text);
      this.#version = version;
    }
  }
}

export function hookReader(memory: SharedArrayBuffer | undefined): () => PluginHooks {
  const table = memory && new HookTable(memory);
  return () => table?.read() ?? NO_HOOKS;
}
