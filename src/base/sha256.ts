/** A cryptographic hash for the code that may not import Node's modules. */
import { hash } from 'node:crypto';

export const sha256Hex = (text: string): string => hash('sha256', text);
