/** A plugin's durable key-value state, kept in a namespace of the cluster's documents. */

import { setTimeout } from 'node:timers/promises';
import { KIB } from '../../model/limits.ts';
import type { MetadataDocument } from '../../model/metadata/documents.ts';
import type { DocumentNamespace } from '../../model/metadata/state-kinds.ts';
import { type Broker, faultOf } from '../broker.ts';
import type { PluginState } from '../index.ts';
import { expect } from './definition.ts';

const STATE_CHARS_MAX = 256 * KIB;
const KEY_CHARS_MAX = 512;
const ENTRY_OVERHEAD_CHARS = 100;
const CONFLICT_WAIT_MS_MAX = 20;

export class DurableState implements PluginState {
  readonly #broker: Broker;
  readonly #namespace: DocumentNamespace;
  readonly #charsMax: number;
  #cached: { readonly version: number; readonly documents: readonly MetadataDocument[] } = {
    version: -1,
    documents: [],
  };

  constructor(broker: Broker, namespace: DocumentNamespace, charsMax = STATE_CHARS_MAX) {
    this.#broker = broker;
    this.#namespace = namespace;
    this.#charsMax = charsMax;
  }

  async get<T>(key: string): Promise<T | undefined> {
    const document = (await this.#read()).find((one) => one.key === key);
    return document && JSON.parse(document.json);
  }

  async set(key: string, value: unknown): Promise<void> {
    await this.update(key, () => value);
  }

  async update<T>(key: string, change: (value: T | undefined) => T): Promise<T> {
    expect(typeof key === 'string' && key.length <= KEY_CHARS_MAX, 'the key', key, `up to ${KEY_CHARS_MAX} characters`);
    for (;;) {
      const documents = await this.#read();
      const current = documents.find((one) => one.key === key);
      const value = change(current && JSON.parse(current.json));
      expect(!(value instanceof Promise), 'the new state', value, 'a JSON value');
      const json: string | null = JSON.stringify(value) ?? null;
      if (json !== null) this.#checkSize([...documents.filter((one) => one !== current), { key, json }]);
      try {
        await this.#broker.writeDocuments(this.#namespace, [{ key, json, ifVersion: current?.version ?? 0 }]);
        return value;
      } catch (error) {
        if (faultOf(error).code !== 'VERSION_CONFLICT') throw error;
        await setTimeout(Math.random() * CONFLICT_WAIT_MS_MAX);
      }
    }
  }

  #checkSize(entries: readonly { key: string; json: string }[]): void {
    const chars = entries.reduce((sum, { key, json }) => sum + ENTRY_OVERHEAD_CHARS + key.length + json.length, 0);
    if (chars > this.#charsMax)
      throw new RangeError(`the state would have ${chars} characters; the limit is ${this.#charsMax}`);
  }

  async #read(): Promise<readonly MetadataDocument[]> {
    const latest = await this.#broker.readDocuments(this.#namespace, this.#cached.version);
    if (latest.version > this.#cached.version) this.#cached = latest;
    return this.#cached.documents;
  }
}
