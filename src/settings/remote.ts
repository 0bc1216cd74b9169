/** The `remote.*` settings. */
import { GIB, MIB } from '../model/limits.ts';
import {
  bytes,
  matchingOrEmpty,
  oneOf,
  optionalText,
  type Parser,
  type Refuse,
  type SettingsOf,
  secretSetting,
  setting,
  text,
  time,
} from './parsers.ts';

export interface HdfsUrl {
  readonly scheme: string;
  /** The name nodes, as `host:port`. */
  readonly hosts: readonly string[];
  /** Percent-encoded, without a final slash. */
  readonly path: string;
}

/** Parses `webhdfs://host:port,host:port/path`. Only a single name node may omit its port. */
export function parseHdfsUrl(text: string): HdfsUrl | undefined {
  const [, scheme, list = '', rest = ''] = /^(s?webhdfs):\/\/([^/]+)(.*)$/s.exec(text) ?? [];
  const hosts = list.split(',').map((host) => host.trim());
  const isHost = (host: string): boolean =>
    URL.canParse(`http://${host}`) && !host.includes('\\') && (hosts.length === 1 || /:\d+$/.test(host));
  // HDFS allows no colon in a path. A list of whole URLs would otherwise pass as one URL with a long path.
  if (scheme === undefined || !hosts.every(isHost) || rest.includes(':')) return undefined;
  const path = new URL(`http://host${rest}`).pathname.replace(/\/+(?=\/|$)/g, '');
  try {
    decodeURIComponent(path);
  } catch {
    return undefined;
  }
  return { scheme, hosts, path };
}

/** Credentials and queries are rejected, because URLs appear in logs. */
const url = (allowed: string, isValid: (given: string) => boolean): Parser<string> =>
  matchingOrEmpty(allowed, (given) => !/[@?#]/.test(given) && isValid(given));

export const STORE_URLS =
  's3://bucket/prefix, file:///path, or webhdfs://host:port[,host:port]/path (swebhdfs for TLS)';

export const remoteRules = {
  'remote.url': setting(
    'Object store for tiered topics, the remote engine and the archive. The same on every node.',
    url(
      STORE_URLS,
      (given) => parseHdfsUrl(given) !== undefined || (/^s3:\/\/[^/]|^file:\/\/\//.test(given) && URL.canParse(given)),
    ),
    '',
  ),
  'remote.endpoint': setting(
    'Address of an S3-compatible server; empty uses AWS.',
    url('an http or https URL', (given) => /^https?:\/\//.test(given) && URL.canParse(given)),
    '',
  ),
  'remote.addressing': setting(
    'Whether S3 requests name the bucket in the path or the host name. With remote.endpoint, auto tries the path first.',
    oneOf('auto', 'path', 'host'),
    'auto',
  ),
  'remote.region': setting('S3 region. AWS_REGION or AWS_DEFAULT_REGION replaces the default.', text, 'us-east-1'),
  'remote.accessKey': setting("S3 access key id; empty uses the AWS SDK's default credentials.", optionalText, ''),
  'remote.secretKey': secretSetting('S3 secret access key.'),
  'remote.sessionToken': secretSetting('S3 session token, for temporary credentials.'),
  'remote.user': setting('HDFS user name.', optionalText, ''),
  'remote.token': secretSetting('HDFS delegation token, used instead of the user name.'),
  'remote.tokenFile': setting(
    'File with the HDFS delegation token. It is read again for every request.',
    optionalText,
    '',
  ),
  'remote.timeoutMs': setting(
    'A request to S3 or HDFS fails if nothing moves for this long.',
    time(100, 600_000),
    20_000,
  ),
  'remote.intervalMs': setting(
    'Interval for uploading less than a full object, and for retention in the store.',
    time(50, 3_600_000),
    30_000,
  ),
  'remote.backlogBytesMax': setting(
    'A partition refuses writes while more than this waits for upload.',
    bytes(MIB, 1_024 * GIB),
    GIB,
  ),
};

export type RemoteSettings = SettingsOf<typeof remoteRules>;

export function checkRemote(settings: RemoteSettings, refuse: Refuse<RemoteSettings>): void {
  const url = settings['remote.url'];
  if (url.startsWith('s3:') && new URL(url).port !== '')
    refuse('remote.url', `must name a bucket, not a server; it is ${url}. Put the server's address in remote.endpoint`);
  if (settings['remote.token'] !== '' && settings['remote.tokenFile'] !== '')
    refuse('remote.token', 'cannot be combined with remote.tokenFile');
}
