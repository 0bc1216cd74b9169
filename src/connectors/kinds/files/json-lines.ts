/** Files with one JSON object for each record. */
import { gzipSync } from 'node:zlib';
import type { ConnectorRecord } from '../../kind.ts';
import { bytesMember, type FileEncoder, headersJson, placeMembers, valueMember } from './envelope.ts';

export class JsonLinesEncoder implements FileEncoder {
  bytes = 0;
  pendingBytes = 0;
  readonly #isCompressed: boolean;
  readonly #chunks: Buffer[] = [];
  #lines: string[] = [];

  constructor(isCompressed: boolean) {
    this.#isCompressed = isCompressed;
  }

  prepare(record: ConnectorRecord): () => void {
    const { message } = record;
    const line = `{${placeMembers(record)},${bytesMember('key', message.key)},"headers":${headersJson(message)},${valueMember(record)}}\n`;
    return () => {
      this.#lines.push(line);
      this.pendingBytes += 300 + line.length;
    };
  }

  /** A gzip file may consist of several members (RFC 1952, section 2.2). */
  seal(): void {
    if (this.#lines.length === 0) return;
    const text = Buffer.from(this.#lines.join(''));
    const chunk = this.#isCompressed ? gzipSync(text) : text;
    this.#chunks.push(chunk);
    this.bytes += chunk.length;
    this.#lines = [];
    this.pendingBytes = 0;
  }

  finish(): Uint8Array {
    this.seal();
    return Buffer.concat(this.#chunks.splice(0));
  }
}
