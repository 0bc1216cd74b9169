/** Follows a file's content. While the file is unchanged, it is not read and no JavaScript runs. */
import { unwatchFile, watchFile } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { setTimeout } from 'node:timers/promises';

/**
 * Calls `apply` with the content, or the code of the error, at first and after each change. A change counts once two
 * reads agree, so that a file is not read half-written. Unlike `watch`, `watchFile` also notices a replaced link and
 * works on network file systems.
 * @param apply must not reject.
 * @returns the function that stops following.
 */
export function followFile(file: string, intervalMs: number, apply: (content: string) => Promise<void>): () => void {
  let applied: string | undefined;
  let isStopped = false;
  let last = Promise.resolve();
  const read = (): Promise<string> =>
    readFile(file, 'latin1').catch((error: NodeJS.ErrnoException) => String(error.code));
  const settle = async (): Promise<void> => {
    let [seen, content]: [string | undefined, string] = [undefined, await read()];
    while (content !== seen && !isStopped) {
      await setTimeout(intervalMs / 2, undefined, { ref: false });
      [seen, content] = [content, await read()];
    }
    if (isStopped || content === applied) return;
    applied = content;
    await apply(content);
  };
  const onChange = (): void => {
    last = last.then(settle);
  };
  watchFile(file, { interval: intervalMs, persistent: false }, onChange);
  onChange();
  return () => {
    isStopped = true;
    unwatchFile(file, onChange);
  };
}
