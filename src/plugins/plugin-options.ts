/** Encrypts the options of added plugins, which often hold passwords. */
import { ADDED_PLUGINS, type StoredOptions } from '../model/components/plugins.ts';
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

  seal(plugin: string, options: object): StoredOptions {
    const sealedOptions = this.#keyring.seal(JSON.stringify(options), documentOf(plugin));
    if (typeof sealedOptions === 'string' || !needsSealing({ options })) return { options, sealedOptions: undefined };
    return { options: {}, sealedOptions };
  }

  /** Whether some options are plain. */
  async canSealMore(): Promise<boolean> {
    const { version, documents } = await this.#broker.readDocuments(ADDED_PLUGINS, this.#sealedVersion);
    if (documents.some(({ json }) => needsSealing(JSON.parse(json)))) return true;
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
        const next = JSON.stringify({ ...stored, ...this.seal(key, this.open(key, stored)) });
        await this.#broker.writeDocuments(ADDED_PLUGINS, [{ key, json: next, ifVersion }]);
        rewritten++;
      } catch (error) {
        if (!(error instanceof MissingKey)) throw error;
        problems.push(`plugin ${key}: ${error.message}`);
      }
    }
    return { rewritten, problems };
  }
}
