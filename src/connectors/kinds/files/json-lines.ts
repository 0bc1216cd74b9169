/** Files with one JSON object for each record. */
import { gzipSync } from 'node:zlib';
import { type ConnectorRecord, Refusal } from '../../kind.ts';
import { type FileEncoder, headersJson, textOrBase64 } from './envelope.ts';

function member(name: string, bytes: Buffer | null): string {
  const [text, base64] = textOrBase64(bytes);
  return base64 === null ? `"${name}":${JSON.stringify(text)}` : `"${name}_base64":"${base64}"`;
}

function valueMember(record: ConnectorRecord): string {
  try {
    // JSON has a line break only between its tokens.
    return `"value":${record.json().replace(/[\r\n]/g, '')}`;
  } catch (error) {
    if (error instanceof Refusal) return member('value', record.value);
    throw error;
  }
}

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
    const { partition, offset, timestamp } = message;
    const place = `"topic":${JSON.stringify(record.topic)},"partition":${partition},"offset":${offset},"timestamp":${timestamp}`;
    const line = `{${place},${member('key', message.key)},"headers":${headersJson(message)},${valueMember(record)}}\n`;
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
