/** Installs RocketMQ's Java, Go and Python clients for `npm run test:clients:all`, and starts their scenarios. */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pythonWith } from '../../slow/clients/clients.ts';
import type { Run } from '../../slow/clients/stage.ts';

const CLIENTS = {
  'rocketmq-4': { version: '4.9.8', artifacts: ['client', 'acl'], main: 'Remoting' },
  'rocketmq-5': { version: '5.5.0', artifacts: ['tools'], main: 'Remoting5' },
  'rocketmq-grpc': { version: '5.2.0', artifacts: ['client-java'], main: 'Grpc' },
};
type ClientName = keyof typeof CLIENTS;
export const ROCKETMQ_CLIENTS = [...Object.keys(CLIENTS), 'rocketmq-go', 'rocketmq-python'];

const PYTHON_CLIENT = 'rocketmq-python-client==5.1.2';
const QUICK_JVM = ['-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC'];

const here = (path: string): string => join(import.meta.dirname, path);

/** Downloads a client unless it is installed, and returns its folder. */
function install(name: ClientName, tools: string): string {
  const { version, artifacts } = CLIENTS[name];
  const cwd = join(tools, `${name}-${version}`);
  if (!existsSync(join(cwd, 'lib'))) {
    const dependencies = artifacts.map(
      (artifact) =>
        `<dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-${artifact}</artifactId><version>${version}</version></dependency>`,
    );
    const project =
      '<modelVersion>4.0.0</modelVersion><groupId>test</groupId><artifactId>client</artifactId><version>1</version>';
    mkdirSync(cwd, { recursive: true });
    writeFileSync(
      join(cwd, 'pom.xml'),
      `<project>${project}<dependencies>${dependencies.join('')}</dependencies></project>`,
    );
    execFileSync('mvn', ['-q', '-B', 'dependency:copy-dependencies', '-DoutputDirectory=download'], {
      cwd,
      stdio: 'inherit',
    });
    renameSync(join(cwd, 'download'), join(cwd, 'lib'));
  }
  return cwd;
}

/** Compiles `source` against one or more clients, and returns the class path. */
export function compileWith(name: ClientName, tools: string, source: string, ...others: ClientName[]): string {
  const cwd = install(name, tools);
  const libraries = [name, ...others].map((one) => `${install(one, tools)}/lib/*`).join(':');
  const options = [...QUICK_JVM.map((flag) => `-J${flag}`), '-nowarn', '-proc:none', '-cp', libraries, '-d', 'classes'];
  execFileSync('javac', [...options, '-sourcepath', join(source, '..'), source], { cwd, stdio: 'inherit' });
  return `${cwd}/classes:${libraries}`;
}

export function javaCommand(
  name: ClientName,
  tools: string,
  main = CLIENTS[name].main,
  ...others: ClientName[]
): string[] {
  return [
    'java',
    ...QUICK_JVM,
    '-Xmx512m',
    '-cp',
    compileWith(name, tools, here(`java/${main}.java`), ...others),
    main,
  ];
}

export function goCommand(tools: string): string[] {
  const program = join(tools, 'rocketmq-go');
  execFileSync('go', ['build', '-o', program, '.'], { cwd: here('go'), stdio: 'inherit' });
  return [program];
}

/**
 * Runs a script in new network and process namespaces, where it starts its own nodes. The clients look for the machine's
 * address, the Python client by connecting a socket to a public one.
 */
export function runIsolated(script: string, options: object): boolean {
  const shell = ['sh', '-c', 'PATH=$PATH:/usr/sbin ip link set lo up && "$@"', 'sh'];
  const flags = ['--map-root-user', '--net', '--pid', '--fork', '--kill-child', '--mount-proc'];
  const { status, error } = spawnSync(
    'unshare',
    [...flags, ...shell, process.execPath, script, JSON.stringify(options)],
    {
      stdio: 'inherit',
    },
  );
  if (error !== undefined) throw error;
  return status === 0;
}

/** @throws if a scenario fails. */
export async function checkRocketmqClient(name: string, { nodes, tools, scenarios, say }: Run): Promise<void> {
  const command =
    name === 'rocketmq-go'
      ? goCommand(tools)
      : name === 'rocketmq-python'
        ? [pythonWith(tools, name, [PYTHON_CLIENT], say), here('python/scenarios.py')]
        : javaCommand(name as ClientName, tools);
  if (!runIsolated(here('play.ts'), { name, nodes, scenarios, command })) throw new Error('a scenario failed');
}
