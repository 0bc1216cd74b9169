/** Encodes and verifies small, human-readable JSON files that contain their own checksum. */

/** Returns an unsigned 32-bit checksum of the text. */
export type TextChecksum = (text: string) => number;

const seal = (fields: Readonly<Record<string, unknown>>, checksum: TextChecksum): string =>
  checksum(JSON.stringify(fields)).toString(16).padStart(8, '0');

/** Serializes the fields in order, followed by their checksum. */
export function checkedText(fields: Readonly<Record<string, unknown>>, checksum: TextChecksum): string {
  return `${JSON.stringify({ ...fields, checksum: seal(fields, checksum) }, null, 2)}\n`;
}

/** Returns the fields that could be parsed. `wrong` describes the corruption, or is null if the text is intact. */
export function readChecked(
  text: string,
  checksum: TextChecksum,
): { readonly value: Readonly<Record<string, unknown>>; readonly wrong: string | null } {
  const parsed = parse(text);
  if (typeof parsed === 'string') return { value: {}, wrong: parsed };
  const { checksum: stated, ...value } = parsed;
  if (stated === undefined) return { value, wrong: 'it has no checksum' };
  const isSound = stated === seal(value, checksum) && text === checkedText(value, checksum);
  return { value, wrong: isSound ? null : 'it does not match its checksum' };
}

function parse(text: string): Record<string, unknown> | string {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (error) {
    return `it is not valid JSON (${(error as Error).message})`;
  }
  const isObject = typeof value === 'object' && value !== null && !Array.isArray(value);
  return isObject ? { ...(value as object) } : 'it is not a JSON object';
}
