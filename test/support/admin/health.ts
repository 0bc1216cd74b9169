/** Helpers for the tests of the health checks. */
import { execFile } from 'node:child_process';
import { BIN } from '../node.ts';

export const health = (port: number, ...flags: string[]): Promise<string> =>
  new Promise((resolve) => {
    // The container image sets this host, and the check does not know the flags that let the node accept it.
    const env = { ...process.env, CALLBOARD_HOST: '0.0.0.0', CALLBOARD_ADMIN_PORT: String(port) };
    execFile(process.execPath, [BIN, 'health', ...flags], { env }, (error, output) =>
      resolve(`${error?.code ?? 0} ${output.trim()}`),
    );
  });
