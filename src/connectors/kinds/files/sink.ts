/** Writes topics to an object store as Parquet or JSON lines. */
import { GIB, KIB, MIB } from '../../../model/limits.ts';
import { bytes, oneOf, type Parser, text, time } from '../../../settings/parsers.ts';
import { checkRemote, parseHdfsUrl, type RemoteSettings, remoteRules, STORE_URLS } from '../../../settings/remote.ts';
import { defineSink, type OptionsOf, optional, required, secret } from '../../kind.ts';
import { type FilesHost, PartitionFiles } from './partition-files.ts';

const storeUrl: Parser<string> = {
  allowed: STORE_URLS,
  parse: (given) => remoteRules['remote.url'].parse(given) || undefined,
};

const OPTIONS = {
  url: required(storeUrl),
  format: optional(oneOf('parquet', 'jsonl', 'jsonl.gz'), 'parquet'),
  intervalMs: optional(time(100, 3_600_000), 60_000),
  fileBytes: optional(bytes(KIB, GIB), 32 * MIB),
  endpoint: optional<string>({ allowed: 'an http or https URL', parse: remoteRules['remote.endpoint'].parse }),
  addressing: optional(oneOf('auto', 'path', 'host')),
  region: optional(text),
  accessKey: secret(optional(text)),
  secretKey: secret(optional(text)),
};

/** The shares of `plugin.memory` for encoded files and for the rows that wait for their row group. */
const FILES_SHARE = 1 / 16;
const ROWS_SHARE = 1 / 32;

/** The node's own credentials are not sent to another endpoint. */
function storeSettings(options: OptionsOf<typeof OPTIONS>, node: RemoteSettings): RemoteSettings {
  const {
    url,
    endpoint = node['remote.endpoint'],
    addressing = endpoint === node['remote.endpoint'] ? node['remote.addressing'] : 'auto',
    region = node['remote.region'],
    accessKey = '',
    secretKey = '',
  } = options;
  const hasOwnLogin = accessKey !== '' || endpoint !== node['remote.endpoint'];
  return {
    ...node,
    ...{ 'remote.url': url, 'remote.endpoint': endpoint, 'remote.addressing': addressing, 'remote.region': region },
    ...(hasOwnLogin && { 'remote.accessKey': accessKey, 'remote.secretKey': secretKey, 'remote.sessionToken': '' }),
  };
}

export const filesSink = defineSink({
  options: OPTIONS,
  shorthand: 'url',
  commits: 'checkpoints',
  check(options, refuse, settings) {
    checkRemote(storeSettings(options, settings), (key, message) => {
      if (key === 'remote.url') refuse('url', message.replace('remote.endpoint', 'endpoint'));
    });
    if ((options.accessKey === undefined) !== (options.secretKey === undefined))
      refuse(options.accessKey === undefined ? 'secretKey' : 'accessKey', 'needs both accessKey and secretKey');
    for (const name of ['endpoint', 'addressing', 'region', 'accessKey'] as const)
      if (options[name] !== undefined && !options.url.startsWith('s3:')) refuse(name, 'needs an s3:// URL');
    const [own, nodes] = [options.url, settings['remote.url']].map(parseHdfsUrl);
    if (!own || !nodes || !(settings['remote.token'] || settings['remote.tokenFile'])) return;
    if (own.scheme !== nodes.scheme || !own.hosts.every((host) => nodes.hosts.includes(host)))
      refuse(
        'url',
        `must start with ${nodes.scheme}://${nodes.hosts}, because the node's delegation token is for that HDFS; it is ${options.url}`,
      );
  },
  async start(options, context) {
    const { openStore } = await import('../../../object-stores/open.ts');
    const closed = new AbortController();
    const memory = context.settings['plugin.memory'];
    const writers = new Set<PartitionFiles>();
    let pendingBytes = 0;
    const host: FilesHost = {
      store: await openStore(storeSettings(options, context.settings), closed.signal, 'programs'),
      name: context.name,
      format: options.format,
      intervalMs: options.intervalMs,
      get windowBytes() {
        return Math.min(options.fileBytes, (FILES_SHARE * memory) / writers.size);
      },
      now: () => context.now(),
      grew(added) {
        pendingBytes += added;
        if (pendingBytes < Math.min(ROWS_SHARE * memory, 4 * options.fileBytes * writers.size)) return;
        for (const writer of writers) writer.seal();
        pendingBytes = 0;
      },
      closed: (writer) => writers.delete(writer),
    };
    return {
      async open(partition) {
        const writer = new PartitionFiles(host, partition);
        await writer.recover();
        writers.add(writer);
        return writer;
      },
      close: () => closed.abort(),
    };
  },
});
