/** Installs the module hooks, and collects the files of which a plugin's code consists. */
import { createHash } from 'node:crypto';
import module from 'node:module';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { MessageChannel, receiveMessageOnPort } from 'node:worker_threads';
import type { PluginCode } from '../worker-protocol.ts';
import { contentOf, type HookData, type HookNote, initialize, isPackage, load, resolve } from './module-hooks.ts';

const DIGEST_CHARS = 12;

/**
 * Call before the plugin is imported. The returned function ends the recording.
 * @param pinned replaces the files on the disk.
 */
export function recordCode(file: string, pinned: PluginCode | undefined): () => PluginCode {
  const { port1, port2: port } = new MessageChannel();
  const data: HookData = { entry: pathToFileURL(file).href, pinned, port };
  const { cache } = module.createRequire(import.meta.url);
  if (module.registerHooks) {
    initialize(data);
    module.registerHooks({ load, resolve });
  } else module.register(`./module-hooks${import.meta.url.slice(-3)}`, import.meta.url, { data, transferList: [port] });
  return () => {
    const code = { file, modules: new Map(), imports: new Map(), paths: new Map() };
    for (let next = receiveMessageOnPort(port1); next !== undefined; next = receiveMessageOnPort(port1)) {
      const [table, key, value] = next.message as HookNote;
      code[table].set(key, value);
    }
    port1.close();
    // The hooks of Node 20 do not see `require`.
    for (const url of code.modules.keys())
      for (const { filename } of cache[fileURLToPath(url)]?.children ?? []) {
        const child = pathToFileURL(filename).href;
        if (isPackage(child) || code.modules.has(child)) continue;
        const content = contentOf(child) ?? '';
        code.modules.set(child, { content, format: child.endsWith('.json') ? 'json' : 'commonjs' });
        code.paths.set(child, content);
      }
    return code;
  };
}

/** It depends neither on the folder nor on the order of loading. */
export function digestOf({ modules }: PluginCode): string {
  const hashOf = (text: string): string => createHash('sha256').update(text, 'latin1').digest('hex');
  const hashes = [...modules.values()].map(({ content }) => hashOf(content));
  return hashOf(hashes.sort().join()).slice(0, DIGEST_CHARS);
}
