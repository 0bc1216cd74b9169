/** Issues X.509 certificates for localhost: for a gRPC port without a configured one, and for tests. */
import {
  createHash,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
  sign,
  X509Certificate,
} from 'node:crypto';

export interface Identity {
  readonly name: string;
  readonly cert: string;
  readonly key: string;
}

const DAY_MS = 86_400_000;
const VALID_MS = 3_650 * DAY_MS;
const hex = (text: string): Buffer => Buffer.from(text, 'hex');

function der(tag: number, ...parts: Buffer[]): Buffer {
  const body = Buffer.concat(parts);
  const { length } = body;
  const long = length < 0x100 ? [0x81, length] : [0x82, length >> 8, length & 0xff];
  return Buffer.concat([Buffer.from([tag, ...(length < 0x80 ? [length] : long)]), body]);
}

const sequence = (...parts: Buffer[]): Buffer => der(0x30, ...parts);
const commonName = (name: string): Buffer =>
  sequence(der(0x31, sequence(der(6, hex('550403')), der(12, Buffer.from(name)))));
const time = (ms: number): Buffer =>
  der(0x17, Buffer.from(`${new Date(ms).toISOString().replace(/\D/g, '').slice(2, 14)}Z`));
const extension = (oid: string, value: Buffer): Buffer => sequence(der(6, hex(oid)), der(4, value));
const critical = (oid: string, value: Buffer): Buffer => sequence(der(6, hex(oid)), hex('0101ff'), der(4, value));
const keyId = (key: KeyObject): Buffer =>
  createHash('sha256')
    .update(key.export({ type: 'spki', format: 'der' }))
    .digest()
    .subarray(0, 20);

const VERSION_3 = hex('a003020102');
const ECDSA_SHA256 = sequence(der(6, hex('2a8648ce3d040302')));
const IS_AUTHORITY = critical('551d13', sequence(hex('0101ff')));
const SIGNS_CERTIFICATES = critical('551d0f', der(3, hex('0186')));
const FOR_LOCALHOST = extension('551d11', sequence(der(0x82, Buffer.from('localhost')), der(0x87, hex('7f000001'))));

/** Strict clients require the key identifiers, and an authority's key usage (RFC 5280, 4.2.1.1 to 4.2.1.3). */
function extensionsOf(key: KeyObject, issuer: Identity | undefined): Buffer[] {
  const subjectKeyId = extension('551d0e', der(4, keyId(key)));
  if (issuer === undefined) return [subjectKeyId, IS_AUTHORITY, SIGNS_CERTIFICATES];
  const authorityKeyId = extension('551d23', sequence(der(0x80, keyId(createPublicKey(issuer.key)))));
  return [subjectKeyId, authorityKeyId, FOR_LOCALHOST];
}

/** Without an issuer, the result is a self-signed authority. */
export function issue(name: string, issuer?: Identity, validMs = VALID_MS): Identity {
  const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const body = sequence(
    VERSION_3,
    der(2, hex('01'), randomBytes(8)),
    ECDSA_SHA256,
    commonName(issuer?.name ?? name),
    sequence(time(Date.now() - DAY_MS), time(Date.now() + validMs)),
    commonName(name),
    publicKey.export({ type: 'spki', format: 'der' }),
    der(0xa3, sequence(...extensionsOf(publicKey, issuer))),
  );
  const signature = der(3, hex('00'), sign('sha256', body, issuer?.key ?? privateKey));
  return {
    name,
    cert: String(new X509Certificate(sequence(body, ECDSA_SHA256, signature))),
    key: String(privateKey.export({ type: 'pkcs8', format: 'pem' })),
  };
}
