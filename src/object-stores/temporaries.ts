/**
 * Makes a file system behave like an object store, where an object is whole or absent. An upload goes to the temporary
 * file `.NAME.RANDOM.tmp`, which is then renamed. Hadoop, Spark and Hive skip names that start with a dot.
 *
 * An HttpFS gateway cannot rename onto an existing file, so there the existing file is deleted first.
 *
 * Listings leave out temporary files, and an upload that fails deletes its own. Those of a killed process are deleted with
 * the orphans of a tier or an archive, by `backup prune`, or when the `files` connector resumes its work. Deleting one too
 * early is harmless, because its upload then starts over.
 */
import { randomBytes } from 'node:crypto';
import { type Attempt, type ObjectStore, StoreError } from './store.ts';

/** Release 0.4.0 wrote no random part. */
const TEMPORARY = /^\.(.+?)(?:\.[0-9a-f]{12})?\.tmp$/;

/** Its listings include the temporary files. */
export interface FileSystem extends Pick<ObjectStore, 'get' | 'list' | 'entries'> {
  /** Writes the temporary file and renames it, without retrying. Fails with `unavailable` if that file vanishes. */
  writeOnce(temporary: string, key: string, bytes: Uint8Array): Promise<void>;
  /** Like {@link ObjectStore.delete}, without retrying. */
  deleteOnce(key: string): Promise<void>;
}

/** Unique, so that no writer renames a file that another writer, or its own earlier attempt, is still filling. */
const temporaryFor = (key: string): string => key.replace(/[^/]+$/, `.$&.${randomBytes(6).toString('hex')}.tmp`);

/** For `catch`. A writer may lack the right to delete. */
function ignoreRejection(error: unknown): void {
  if (!(error instanceof StoreError && error.kind === 'rejected')) throw error;
}

export function storeOn(files: FileSystem, attempt: Attempt): ObjectStore {
  const remove = (key: string): Promise<void> => attempt(() => files.deleteOnce(key));
  return {
    async put(key, bytes) {
      let temporary: string | undefined;
      const cleanUp = async (): Promise<void> => {
        if (temporary !== undefined) await files.deleteOnce(temporary).catch(ignoreRejection);
      };
      try {
        await attempt(async () => {
          await cleanUp();
          temporary = temporaryFor(key);
          await files.writeOnce(temporary, key, bytes);
        });
      } catch (error) {
        await Promise.allSettled([cleanUp()]);
        throw error;
      }
    },
    get: files.get,
    list: async (folder) => (await files.list(folder)).filter((name) => !TEMPORARY.test(name)),
    entries: async (folder) => (await files.entries(folder)).filter(({ name }) => !TEMPORARY.test(name)),
    delete: remove,
    async deleteTemporaries(folder, isAbandoned) {
      for (const file of await files.list(folder)) {
        const name = TEMPORARY.exec(file)?.[1];
        if (name !== undefined && isAbandoned(name)) await remove(`${folder}/${file}`).catch(ignoreRejection);
      }
    },
  };
}
