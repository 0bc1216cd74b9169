/** An object store on S3 or a compatible server. Objects are far below the 5 GB limit of one PUT, so none is multipart. */
import { createHash } from 'node:crypto';
import type { Readable } from 'node:stream';
import { S3, type S3ServiceException } from '@aws-sdk/client-s3';
import { HttpClient } from '../client/http/http-client.ts';
import type { RemoteSettings } from '../settings/remote.ts';
import { ARCHIVE_CLASS, harmfulAmong } from './s3-lifecycle.ts';
import { type Attempt, nullIfMissing, type ObjectStore, readBody, type StoreEntry, StoreError } from './store.ts';

/** These have status 400 or 403, although a retry can succeed. The SDK corrects its clock and renews credentials. */
const TEMPORARY =
  /^(RequestTimeout|BadDigest|IncompleteBody|RequestTimeTooSkewed|RequestExpired|RequestInTheFuture|ExpiredToken|TokenRefreshRequired|SlowDown|Throttl|RequestThrottled|RequestLimitExceeded)/;
/** How Huawei OBS, Alibaba OSS and Tencent COS refuse a bucket in the path. */
const NEEDS_BUCKET_IN_HOST = /^(VirtualHostDomainRequired|SecondLevelDomainForbidden|PathStyleDomainForbidden)$/;
/** A listing does not show the tier within Intelligent-Tiering, and other stores have classes of their own. */
const READABLE_CLASS = /^(STANDARD|STANDARD_IA|ONEZONE_IA|REDUCED_REDUNDANCY|GLACIER_IR|EXPRESS_ONEZONE|)$/i;
/** As in the SDK's own handler. */
const REQUESTS_MAX = 50;

/** The part of the SDK's HttpRequest that its clients fill in. */
interface SdkRequest {
  readonly protocol: string;
  readonly hostname: string;
  readonly port?: number;
  readonly method: string;
  readonly path: string;
  readonly query?: Readonly<Record<string, string | null>>;
  readonly headers: Record<string, string>;
  readonly body?: Uint8Array | string;
}

/** As in a signature, which escapes more than `encodeURIComponent` does. */
const escapeStrictly = (text: string): string =>
  encodeURIComponent(text).replace(/[!'()*]/g, (char) => `%${char.charCodeAt(0).toString(16).toUpperCase()}`);

/** The SDK's own handler ignores the proxy and CA variables, and cannot tell a slow upload from a stalled one. */
const handlerOf = (http: HttpClient, idleMs: number) => ({
  async handle({ protocol, hostname, port, path, query = {}, method, headers, body }: SdkRequest) {
    const search = Object.entries(query).map((pair) => pair.map((part) => escapeStrictly(part ?? '')).join('='));
    const url = `${protocol}//${hostname}${port ? `:${port}` : ''}${path}?${search.join('&')}`;
    const response = await http.send(url, { method, headers, body, idleMs });
    return { response: { statusCode: response.statusCode, headers: response.headers, body: response } };
  },
});

function translate({ name = '', message, $metadata }: Partial<S3ServiceException>): never {
  const named = name === 'Error' ? String(message) : `${name}: ${message}`;
  const foreign = `a response with status ${$metadata?.httpStatusCode} and no S3 error, which a proxy may have sent`;
  const text = name === 'Unknown' ? foreign : named;
  if (name === 'InvalidObjectState')
    throw new StoreError('archived', `${text} (the object is archived, and must first be restored in the store)`);
  if (name === 'NoSuchBucket') throw new StoreError('rejected', text);
  // The SDK reports an outage of the credential service in the same way as a lack of credentials.
  if (name === 'CredentialsProviderError' || TEMPORARY.test(name) || Object($metadata).clockSkewCorrected)
    throw new StoreError('unavailable', text);
  throw StoreError.ofStatus($metadata?.httpStatusCode ?? 503, text);
}

export function s3Store(url: URL, settings: RemoteSettings, attempt: Attempt, closed: AbortSignal): ObjectStore {
  const {
    'remote.endpoint': endpoint,
    'remote.addressing': addressing,
    'remote.accessKey': accessKeyId,
    'remote.secretKey': secretAccessKey,
    'remote.sessionToken': sessionToken,
  } = settings;
  if (!accessKeyId !== !secretAccessKey)
    throw new StoreError('rejected', 'remote.accessKey and remote.secretKey must be set together');
  if (sessionToken && !accessKeyId) throw new StoreError('rejected', 'remote.sessionToken needs remote.accessKey');
  const http = new HttpClient({ requestsMax: REQUESTS_MAX, caVariable: 'AWS_CA_BUNDLE' });
  closed.addEventListener('abort', () => http.close(closed.reason));
  const requestHandler = handlerOf(http, settings['remote.timeoutMs']);
  const options = {
    region: settings['remote.region'],
    ...(endpoint && { endpoint }),
    // The default credential providers get these options too, and pass `clientConfig` to their STS and SSO clients.
    ...{ requestHandler, clientConfig: { requestHandler } },
    expectContinueHeader: false,
    ...(accessKeyId && { credentials: { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) } }),
    maxAttempts: 1,
    // Many compatible servers lack the newer checksum headers.
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
  } as const;
  let client = new S3({ ...options, forcePathStyle: addressing === 'path' || (addressing === 'auto' && !!endpoint) });
  const Bucket = url.hostname;
  const prefix = decodeURIComponent(url.pathname).split('/').filter(Boolean);
  const locate = (key: string) => ({ Bucket, Key: [...prefix, key].join('/') });
  const send = <T>(run: () => Promise<T>): Promise<T> =>
    attempt(() =>
      run()
        .catch((error: Error) => {
          if (addressing !== 'auto' || !NEEDS_BUCKET_IN_HOST.test(error.name)) throw error;
          client = new S3({ ...options, forcePathStyle: false });
          return run();
        })
        .catch(translate),
    );
  async function entries(folder: string): Promise<StoreEntry[]> {
    const Prefix = `${locate(folder).Key}/`;
    const found: StoreEntry[] = [];
    let ContinuationToken: string | undefined;
    do {
      const page = await send(() => client.listObjectsV2({ Bucket, Prefix, ContinuationToken }));
      for (const { Key = '', Size = 0, LastModified, StorageClass = '' } of page.Contents ?? []) {
        const entry = { name: Key.slice(Prefix.length), bytes: Size, modifiedAt: Number(LastModified) };
        const archived = ARCHIVE_CLASS.test(StorageClass) ? 'yes' : 'maybe';
        if (Key !== Prefix) found.push(READABLE_CLASS.test(StorageClass) ? entry : { ...entry, archived });
      }
      ContinuationToken = page.IsTruncated ? page.NextContinuationToken : undefined;
    } while (ContinuationToken);
    return found;
  }
  return {
    async put(key, Body) {
      const ContentMD5 = createHash('md5').update(Body).digest('base64');
      await send(() => client.putObject({ ...locate(key), Body, ContentMD5 }));
    },
    get: (key, range, into) =>
      send(async () => {
        const Range = range && `bytes=${range[0]}-${range[0] + range[1] - 1}`;
        const { Body } = await client.getObject({ ...locate(key), Range });
        return readBody(Body as Readable, into);
      }),
    // Unlike HEAD, a read also keeps Intelligent-Tiering from archiving the object for the next 90 days.
    inspect: (key, isEmpty) =>
      send(async () => {
        const found = await client.getObject({ ...locate(key), Range: isEmpty ? undefined : 'bytes=0-0' });
        await readBody(found.Body as Readable, Buffer.alloc(0));
        const expiresAt = Date.parse(/expiry-date="([^"]+)"/.exec(found.Expiration ?? '')?.[1] ?? '');
        return { expiresAt, lockedUntil: Number(found.ObjectLockRetainUntilDate) };
      }),
    async harmfulRules(folders) {
      // A bucket without rules responds with 404.
      const found = await send(() => client.getBucketLifecycleConfiguration({ Bucket })).catch(nullIfMissing);
      return harmfulAmong(
        found?.Rules ?? [],
        folders.map((folder) => `${locate(folder).Key}/`),
      );
    },
    entries,
    list: async (folder) => (await entries(folder)).map(({ name }) => name),
    async delete(key) {
      // AWS reports success for a missing key, but Google Cloud Storage responds with 404.
      await send(() => client.deleteObject(locate(key))).catch(nullIfMissing);
    },
  };
}
