/** Starts real object stores on loopback ports. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { openStore } from '../../src/object-stores/open.ts';
import type { ObjectStore } from '../../src/object-stores/store.ts';
import { type RemoteSettings, remoteRules } from '../../src/settings/remote.ts';
import { freePorts } from '../../src/testing/free-ports.ts';
import { until } from './until.ts';

process.env.AWS_EC2_METADATA_DISABLED = 'true';

export interface StoreServer {
  readonly settings: RemoteSettings;
  readonly store: ObjectStore;
  readonly folder: string;
  /** Freezes or resumes the server's process. */
  signal(signal: 'SIGSTOP' | 'SIGCONT'): void;
  stop(): Promise<void>;
}

export const temporaryFolder = (): string => mkdtempSync(join(tmpdir(), 'callboard-remote-'));

const STARTING = { accept: () => true, retryErrors: true, timeoutMs: 400_000 };

async function serve(
  folder: string,
  given: Partial<RemoteSettings>,
  [program, ...args]: string[] = [],
  prepare = (): unknown => true,
): Promise<StoreServer & { readonly child: ChildProcess | undefined }> {
  const child = program ? spawn(program, args, { cwd: folder, stdio: ['pipe', 'pipe', 'ignore'] }) : undefined;
  child?.stdout.resume();
  const exited = child && new Promise((resolve) => child.once('exit', resolve));
  process.once('exit', () => child?.kill('SIGKILL'));
  const defaults = Object.entries(remoteRules).map(([key, rule]) => [
    key,
    rule.byDefault({ cores: 1, memoryBytes: 0, terminal: false }),
  ]);
  const settings: RemoteSettings = { ...Object.fromEntries(defaults), 'remote.intervalMs': 200, ...given };
  const closed = new AbortController();
  const store = await openStore(settings, closed.signal);
  await until(`${program} to start`, prepare, STARTING);
  await until('a first write', () => store.put('ready/ready', Buffer.alloc(4_096)), STARTING);
  const stop = async (): Promise<void> => {
    closed.abort();
    child?.kill('SIGKILL');
    await exited;
    rmSync(folder, { recursive: true, force: true });
  };
  return { settings, store, folder, child, stop, signal: (signal) => void child?.kill(signal) };
}

export function startFolder(): Promise<StoreServer> {
  const folder = temporaryFolder();
  return serve(folder, { 'remote.url': pathToFileURL(folder).href });
}

export async function startSeaweed(): Promise<StoreServer> {
  const folder = temporaryFolder();
  const port = await freePorts(8);
  const [accessKey, secretKey, endpoint] = ['test', 'test-secret', `http://127.0.0.1:${port}`] as const;
  const identities = [{ name: 'test', credentials: [{ accessKey, secretKey }], actions: ['Admin'] }];
  writeFileSync(join(folder, 's3.json'), JSON.stringify({ identities }));
  const command = [
    ...[
      'weed',
      `-logdir=${folder}`,
      'server',
      `-dir=${folder}`,
      '-ip=127.0.0.1',
      '-ip.bind=127.0.0.1',
      '-s3.ip.bind=127.0.0.1',
    ],
    ...['-master.telemetry=false', '-master.peers=none', '-master.volumeSizeLimitMB=1024', '-volume.max=100'],
    ...['-s3', '-s3.config=s3.json', '-s3.port.iceberg=0'],
    ...['s3', 'filer'].map((part) => `-${part}.localSocket=${join(folder, `${part}.sock`)}`),
    ...['s3', 'master', 'volume', 'filer'].flatMap((part, index) => [
      `-${part}.port=${port + index}`,
      `-${part}.port.grpc=${port + 4 + index}`,
    ]),
  ];
  const { S3 } = await import('@aws-sdk/client-s3');
  const client = new S3({
    endpoint,
    region: 'us-east-1',
    forcePathStyle: true,
    credentials: { accessKeyId: accessKey, secretAccessKey: secretKey },
  });
  const settings = {
    'remote.url': 's3://test/prefix',
    'remote.endpoint': endpoint,
    'remote.accessKey': accessKey,
    'remote.secretKey': secretKey,
  };
  return serve(folder, settings, command, () => client.createBucket({ Bucket: 'test' })).finally(() =>
    client.destroy(),
  );
}

/** Maven fetches the jars, unless HADOOP_JARS names a folder that has them. */
export async function startHdfs() {
  const folder = temporaryFolder();
  const source = join(import.meta.dirname, 'remote', 'hdfs');
  const jars = process.env.HADOOP_JARS ?? join(folder, 'jars');
  if (!process.env.HADOOP_JARS)
    execFileSync('mvn', ['-q', '-B', '-f', source, 'dependency:copy-dependencies', `-DoutputDirectory=${jars}`]);
  const port = await freePorts(4);
  const command = [
    'java',
    '-XX:TieredStopAtLevel=1',
    '--add-opens=java.base/java.lang=ALL-UNNAMED',
    `-Djava.io.tmpdir=${folder}`,
    '-cp',
    `${jars}/*`,
    join(source, 'Hdfs.java'),
    join(folder, 'data'),
    String(port),
  ];
  const nameNodes = [port, port + 1].map((one) => `127.0.0.1:${one}`);
  const settings = { 'remote.url': `webhdfs://${nameNodes}/callboard`, 'remote.user': userInfo().username };
  const server = await serve(folder, settings, command);
  const tell = async (line: string): Promise<void> => {
    server.child?.stdin?.write(`${line}\n`);
    await once(server.child?.stdout as NodeJS.ReadableStream, 'data');
  };
  let active = 1;
  return {
    ...server,
    nameNodes,
    activeNameNode: () => nameNodes[active] as string,
    /** @param fate what becomes of the name node that was active. */
    async failOver(fate: 'standby' | 'stop'): Promise<void> {
      await tell(`${fate} ${active}`);
      active = 1 - active;
      await tell(`active ${active}`);
    },
  };
}
