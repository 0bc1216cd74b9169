/** Encrypts the options of added plugins, which often hold passwords. */
import { type FormatRequired, metadataCacheAddress } from '../../actors/metadata-cache/contract.ts';
import { FORMATS_DOCUMENTS, markerOf } from '../model/features.ts';
import { ADDED_PLUGINS, type StoredOptions } from '../model/plugins.ts';
import { type Keyring, MissingKey } from '../settings/keyring.ts';
import type { Broker } from './broker.ts';

const documentOf = (plugin: string): string => `${ADDED_PLUGINS}/${plugin}`;

const needsSealing = ({ options }: StoredOptions): boolean => Object.keys(options).length > 0;

export class PluginOptions {
  readonly #broker: Broker;
  readonly #keyring: Keyring;
  /** A version of the added plugins that has no plain options. */
  #sealedVersion = 0;

  constructor(broker: Broker, keyring: Keyring) {
    this.#broker = broker;
    this.#keyring = keyring;
  }

  /** @throws MissingKey */
  open(plugin: string, { options, sealedOptions }: StoredOptions): object {
    return sealedOptions ? JSON.parse(this.#keyring.open(sealedOptions, documentOf(plugin))) : options;
  }

  async seal(plugin: string, options: object): Promise<StoredOptions> {
    const sealedOptions = this.#keyring.seal(JSON.stringify(options), documentOf(plugin));
    if (typeof sealedOptions === 'string' || !needsSealing({ options }) || !(await this.#raiseFormat()))
      return { options, sealedOptions: undefined };
    await this.#broker.writeDocuments(FORMATS_DOCUMENTS, [markerOf('sealedOptions')]);
    return { options: {}, sealedOptions };
  }

  /** Whether some options are plain, and all nodes could read them if they were not. */
  async canSealMore(): Promise<boolean> {
    const { version, documents } = await this.#broker.readDocuments(ADDED_PLUGINS, this.#sealedVersion);
    if (documents.some(({ json }) => needsSealing(JSON.parse(json)))) return this.#raiseFormat();
    this.#sealedVersion = version;
    return false;
  }

  /** Brings all options under the first key. The plugins keep running. `problems` names those that stay as they are. */
  async reseal(): Promise<{ rewritten: number; problems: string[] }> {
    const problems: string[] = [];
    let rewritten = 0;
    for (const { key, json, version: ifVersion } of (await this.#broker.readDocuments(ADDED_PLUGINS)).documents) {
      const stored: StoredOptions = JSON.parse(json);
      const { sealedOptions } = stored;
      if (sealedOptions ? this.#keyring.isCurrent(sealedOptions) : !(this.#keyring.encrypts && needsSealing(stored)))
        continue;
      try {
        const next = JSON.stringify({ ...stored, ...(await this.seal(key, this.open(key, stored))) });
        if (next === json) problems.push(`plugin ${key}: its options stay plain until all nodes are upgraded`);
        else {
          await this.#broker.writeDocuments(ADDED_PLUGINS, [{ key, json: next, ifVersion }]);
          rewritten++;
        }
      } catch (error) {
        if (!(error instanceof MissingKey)) throw error;
        problems.push(`plugin ${key}: ${error.message}`);
      }
    }
    return { rewritten, problems };
  }

  /** Returns false while the cluster has a node of an earlier release, which would run the plugin without its options. */
  async #raiseFormat(): Promise<boolean> {
    const request = { type: 'requireFormat', feature: 'sealedOptions' } as const;
    const { isRaised }: FormatRequired = await this.#broker.ask(metadataCacheAddress(this.#broker.node, 0), request);
    return isRaised;
  }
}
