/** Runs what `docker-compose config` makes of compose.yaml, after make-secrets.sh. */
import { appendFileSync, cpSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { DEPLOY } from '../../../../bin/tools/manifest.ts';
import { type Host, run } from '../host.ts';
import { Container, execute, forward, IMAGE, setInsideNames } from './container.ts';
import { type Address, type Deployment, GATEWAY, waitFor } from './deployment.ts';

const PUBLIC_HOST = 'broker.test';
const TARGETS = {
  native: 7625,
  kafka: 19_092,
  mqtt: 1883,
  amqp: 5672,
  rocketmq: 9876,
  'rocketmq-grpc': 8081,
  admin: 7680,
};

interface Service {
  readonly build?: object;
  readonly command: string[] | null;
  readonly working_dir?: string;
  readonly environment: Record<string, string>;
  readonly volumes: { type: string; source: string; target: string }[];
  readonly secrets?: { source: string }[];
  readonly ports?: { host_ip: string; published: string; target: number }[];
}
interface Project {
  readonly services: Record<string, Service>;
  readonly secrets: Record<string, { file: string }>;
}

function containerOf(project: Project, name: string, host: Host): Container {
  const { build, command, environment, volumes, secrets = [], working_dir } = project.services[name] as Service;
  const mounts = Object.fromEntries([
    ...volumes.map(({ type, source, target }) => [target, type === 'bind' ? source : host.disk]),
    ...secrets.map(({ source }) => [`/run/secrets/${basename(source)}`, project.secrets[source]?.file]),
  ]);
  // A new volume gets the owner of the image's folder.
  run(`chown ${IMAGE.user}`, host.disk);
  const image = build
    ? { user: IMAGE.user, command: IMAGE.command, environment: { ...IMAGE.environment, ...environment } }
    : { user: '0:0', command: ['nats-server', ...(command ?? [])], environment };
  return new Container(host, { hostname: name, mounts, workingFolder: working_dir ?? '/app', ...image });
}

export async function startCompose(hosts: readonly Host[], folder: string): Promise<Deployment> {
  const cwd = join(folder, 'deploy');
  for (const name of ['compose.yaml', 'nats.conf', 'make-secrets.sh']) cpSync(join(DEPLOY, name), join(cwd, name));
  await execute('./make-secrets.sh', [PUBLIC_HOST], { cwd });
  appendFileSync('/run/hosts', `${GATEWAY} ${PUBLIC_HOST}\n`);
  const project: Project = JSON.parse(
    (await execute('docker-compose', ['config', '--format', 'json'], { cwd })).stdout,
  );
  const services = Object.entries(project.services);
  setInsideNames(services.map(([name], index) => `${hosts[index]?.ip} ${name}`));
  const published: (Address & { target: number })[] = [];
  const nodes: Container[] = [];
  for (const [index, [name, { build, ports = [] }]] of services.entries()) {
    const container = containerOf(project, name, hosts[index] as Host);
    container.start();
    if (build) nodes.push(container);
    for (const { host_ip, published: port, target } of ports) {
      forward(host_ip, Number(port), () => ({ host: container.host.ip, port: target }));
      published.push({ host: PUBLIC_HOST, port: Number(port), target });
    }
  }
  for (const node of nodes) await waitFor('the HEALTHCHECK', () => node.exec(...IMAGE.healthCheck));
  return {
    password: project.services['node-1']?.environment.CALLBOARD_ADMIN_PASSWORD as string,
    ca: readFileSync(join(cwd, 'certs/ca.crt'), 'utf8'),
    addresses: (listener) =>
      published.filter(({ target }) => target === TARGETS[listener]).map(({ host, port }) => ({ host, port })),
    isPublished: ({ host, port }) => published.some((one) => one.host === host && one.port === port),
    exec: (...command) => (nodes[0] as Container).exec(...command),
    operations: {
      async 'renew the certificate and restart one node at a time'() {
        await execute('./make-secrets.sh', [], { cwd });
        for (const node of nodes) {
          await node.stop('SIGTERM');
          node.start();
          await node.exec('callboard', 'health', '--in-sync', '--wait', '3min');
        }
      },
    },
  };
}
