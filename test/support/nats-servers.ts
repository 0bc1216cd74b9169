/** Starts real `nats-server` processes, joined by routes if there are several. */
import { spawn } from 'node:child_process';
import { freePorts } from '../../src/testing/free-ports.ts';

export async function startNatsServers(count: number, extraArguments: string[] = []) {
  const first = await freePorts(2 * count);
  const urls = Array.from({ length: 2 * count }, (_, index) => `nats://127.0.0.1:${first + index}`);
  const routes = urls.splice(count);
  const children = routes.map((route, index) => {
    const cluster = count === 1 ? [] : ['--cluster_name', 'test', '--cluster', route, '--routes', routes.join()];
    const listen = ['--addr', '127.0.0.1', '--port', String(first + index)];
    return spawn('nats-server', [...listen, ...cluster, ...extraArguments], { stdio: ['ignore', 'ignore', 'pipe'] });
  });
  const stop = () => {
    for (const child of children) child.kill('SIGKILL');
  };
  process.once('exit', stop);
  await Promise.all(
    children.map(
      (child) =>
        new Promise<void>((resolve, reject) => {
          child.stderr.on('data', (text) => String(text).includes('Server is ready') && resolve());
          child.on('error', reject).on('exit', () => reject(new Error('nats-server exited')));
        }),
    ),
  );
  return { urls, children, stop };
}
