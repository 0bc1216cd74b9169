/** The plugins that were added at run time. Each has a document under its name, and its file in every node's `plugin.folder`. */
import { realpath } from 'node:fs/promises';
import { basename, dirname, join, resolve, sep } from 'node:path';
import type { StoredOptions } from '../../model/components/plugins.ts';
import { isLocalModule } from '../../settings/plugins.ts';
import type { Manifest } from '../worker-protocol.ts';

/** Part of the data format. */
export interface AddedPlugin extends StoredOptions {
  /** A name in `plugin.folder`. */
  readonly file: string;
  /** As last loaded. It holds back the plugin's topics on a node that has not loaded the file yet, or lacks it. */
  readonly manifest: Manifest;
  /** The app of its keyed actors. They do not run without it, also if a restore has brought back only this document. */
  readonly app?: string | undefined;
  /** When it was first added and last replaced, in Unix ms. The former orders the interceptors. */
  readonly addedAt: number;
  readonly changedAt: number;
}

/**
 * Returns the path of a module directly in the folder.
 * @throws if the node allows no folder, or the file is missing or elsewhere, also by way of a symbolic link.
 */
export async function locate(setting: string, file: string): Promise<string> {
  if (setting === '') throw new Error('plugin.folder is not set, so this node loads no added plugins');
  const folder = resolve(setting);
  const path = join(folder, basename(file));
  const isInFolder = [resolve(folder, file), resolve(file)].some((one) => dirname(one) === folder);
  if (!isInFolder || !isLocalModule(file))
    throw new Error(`file is ${JSON.stringify(file)}; expected a .ts or .js file directly in plugin.folder, ${folder}`);
  const real = await realpath(path).catch((error: NodeJS.ErrnoException) => {
    throw new Error(`cannot load ${path}: ${error.code === 'ENOENT' ? 'the file does not exist' : error.message}`);
  });
  if (!real.startsWith(join(await realpath(folder), sep)))
    throw new Error(`${path} links to a file outside plugin.folder`);
  return path;
}
