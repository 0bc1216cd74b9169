/** Builds a value in the registry's wire format. */
export function framed(schemaId: number, ...parts: Uint8Array[]): Buffer {
  const value = Buffer.concat([Buffer.alloc(5), ...parts]);
  value.writeInt32BE(schemaId, 1);
  return value;
}
