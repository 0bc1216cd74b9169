/** The Kafka clients under test: installs each into a cache folder and gives the command that starts its driver. */
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { installClients, KAFKA_TOOLS, once, run } from '../../bench/kafka/tools.ts';
import type { Run } from './stage.ts';

/** Many applications still use the Kafka 3 client. */
const KAFKA_3 = '3.9.1';
const KAFKA_PYTHON = '3.0.12';
export const CONFLUENT_KAFKA = '2.17.0';
const KAFKA_JAVASCRIPT = '1.10.1';
const WITH_CODECS = ['zstandard==0.25.0', 'lz4==4.4.5', 'python-snappy==0.7.3', 'crc32c==2.9.post0'];

export interface Client {
  readonly name: string;
  readonly version: string;
  /** Command that starts the driver. */
  readonly command: readonly string[];
  /** Command prefix for Kafka's CLI tools, to be followed by a class name. Absent if the client has no tools. */
  readonly tools?: readonly string[];
}

const here = (path: string): string => join(import.meta.dirname, path);

type Installer = (folder: string, say: (text: string) => void) => Omit<Client, 'name'>;

const INSTALLERS: Readonly<Record<string, Installer>> = {
  'Java client': (folder, say) => java(folder, say, KAFKA_TOOLS),
  'Java client of Kafka 3': (folder, say) => java(folder, say, KAFKA_3),
  'franz-go': (folder) => go(folder, 'twmb/franz-go', 'franz'),
  sarama: (folder) => go(folder, 'IBM/sarama', 'sarama'),
  'kafka-python': (folder, say) => ({ version: KAFKA_PYTHON, command: python(folder, say) }),
  'confluent-kafka': (folder, say) => ({ version: CONFLUENT_KAFKA, command: confluent(folder, say) }),
  'kafka-javascript': (folder, say) => ({ version: KAFKA_JAVASCRIPT, command: javascript(folder, say) }),
  kcat: (folder, say) => ({ version: '1.7.1', command: kcat(folder, say) }),
};

export const KAFKA_READERS = Object.keys(INSTALLERS);
/** kcat only reads what the others write. */
export const KAFKA_CLIENTS = KAFKA_READERS.filter((name) => name !== 'kcat');

const installed = new Map<string, Client>();

export function install(name: string, { tools, say }: Run): Client {
  mkdirSync(tools, { recursive: true });
  const client = installed.get(name) ?? { name, ...(INSTALLERS[name] as Installer)(tools, say) };
  installed.set(name, client);
  return client;
}

function java(folder: string, say: (text: string) => void, version: string): Omit<Client, 'name'> {
  const jars = installClients(folder, say, version);
  const classes = join(folder, `java-driver-${version}`);
  run('javac', ['-nowarn', '-cp', jars, '-d', classes, here('java/Driver.java')]);
  const program = ['java', '-Xmx256m', '-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-cp'];
  return { version, command: [...program, `${classes}:${jars}`, 'Driver'], tools: [...program, jars] };
}

function go(folder: string, module: string, driver: string): Omit<Client, 'name'> {
  const program = join(folder, 'go-driver');
  run('go', ['build', '-o', program, '.'], { cwd: here('go') });
  const version = new RegExp(`${module} v(\\S+)`).exec(readFileSync(here('go/go.mod'), 'utf8'))?.[1] ?? 'unknown';
  return { version, command: [program, driver] };
}

function python(folder: string, say: (text: string) => void): string[] {
  const program = pythonWith(folder, 'kafka-python', [`kafka-python==${KAFKA_PYTHON}`, ...WITH_CODECS], say);
  return [program, here('python/driver.py')];
}

/** The confluent-kafka wheel bundles librdkafka. */
function confluent(folder: string, say: (text: string) => void): string[] {
  const program = pythonWith(folder, 'confluent-kafka', [`confluent-kafka==${CONFLUENT_KAFKA}`], say);
  return [program, here('python/librdkafka.py')];
}

export function pythonWith(
  folder: string,
  name: string,
  packages: readonly string[],
  say: (text: string) => void,
  python = 'python3',
): string {
  const environment = join(folder, name);
  const program = join(environment, 'bin', 'python');
  const installed = join(environment, 'installed');
  if (!existsSync(installed)) {
    say(`installing ${name} into ${folder}`);
    run(python, ['-m', 'venv', '--clear', environment]);
    run(program, ['-m', 'pip', 'install', '-q', ...packages]);
    writeFileSync(installed, '');
  }
  return program;
}

/**
 * Builds @confluentinc/kafka-javascript and its librdkafka from source, because the prebuilt binaries are not on npm.
 * Uses the system's Node.js, whose headers are installed, instead of the one in node_modules.
 */
function javascript(folder: string, say: (text: string) => void): string[] {
  const path = (process.env.PATH ?? '').split(':').filter((place) => !place.endsWith('node_modules/.bin'));
  const env = { ...process.env, PATH: path.join(':') };
  const home = join(folder, 'kafka-javascript');
  once(folder, 'kafka-javascript', say, (target) => {
    run('npm', ['pack', '--silent', `@confluentinc/kafka-javascript@${KAFKA_JAVASCRIPT}`], { cwd: target, env });
    run('tar', ['xzf', `confluentinc-kafka-javascript-${KAFKA_JAVASCRIPT}.tgz`], { cwd: target });
    debian(target, ['libzstd-dev']);
    const built = join(target, 'librdkafka');
    const [headers, library] = [join(target, 'usr/include'), join(target, 'usr/lib', `${machine()}-linux-gnu`)];
    const sources = {
      cwd: join(target, 'package/deps/librdkafka'),
      env: { ...env, CPATH: headers, LIBRARY_PATH: library },
    };
    run('./configure', [`--prefix=${built}`, '--disable-gssapi', '--disable-curl', '--disable-lz4-ext'], sources);
    run('make', ['-j2', 'libs'], sources);
    for (const part of ['src', 'src-cpp']) run('make', ['-C', part, 'install'], sources);
    const client = { CPATH: join(built, 'include/librdkafka'), LIBRARY_PATH: join(built, 'lib') };
    run('npm', ['install', '--prefix', target, `@confluentinc/kafka-javascript@${KAFKA_JAVASCRIPT}`], {
      cwd: target,
      env: { ...env, ...client, LD_LIBRARY_PATH: client.LIBRARY_PATH, BUILD_LIBRDKAFKA: '0' },
    });
  });
  const libraries = `LD_LIBRARY_PATH=${join(home, 'librdkafka/lib')}`;
  return ['env', `PATH=${env.PATH}`, libraries, 'node', here('javascript/driver.mjs'), home];
}

const machine = (): string => run('uname', ['-m']).trim();

/** Unpacks Debian packages into `target` without installing them. */
function debian(target: string, packages: readonly string[]): void {
  for (const name of packages) run('apt-get', ['download', '-qq', name], { cwd: target });
  for (const name of readdirSync(target).filter((file) => file.endsWith('.deb')))
    run('dpkg-deb', ['-x', name, '.'], { cwd: target });
}

/** Unpacks Debian's kcat and its shared libraries. */
function kcat(folder: string, say: (text: string) => void): string[] {
  once(folder, 'kcat', say, (target) => {
    debian(target, ['kcat', 'librdkafka1', 'libyajl2']);
  });
  const libraries = readdirSync(join(folder, 'kcat/usr/lib')).map((name) => join(folder, 'kcat/usr/lib', name));
  return [
    'env',
    `LD_LIBRARY_PATH=${libraries.join(':')}`,
    'python3',
    here('python/kcat.py'),
    join(folder, 'kcat/usr/bin/kcat'),
  ];
}
