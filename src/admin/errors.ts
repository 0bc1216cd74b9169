/** Maps errors to HTTP statuses and to the API's one error format. */
import type { ErrorObject } from 'ajv';
import { CallboardError } from '../client/errors.ts';
import { sectionOfError } from '../model/manual/error-sections.ts';
import { ManagementError } from './rabbitmq/errors.ts';

export class ApiError extends Error {
  readonly status: number;
  readonly code: string;
  readonly details: {
    readonly field?: string;
    readonly hint?: string;
    readonly problems?: readonly object[];
    readonly changes?: readonly object[];
  };

  constructor(status: number, code: string, message: string, details: ApiError['details'] = {}) {
    super(message);
    this.status = status;
    this.code = code;
    this.details = details;
  }

  toJSON() {
    const manual: string = sectionOfError(this.code, this.details.hint) ?? 'docs/reference/admin.md#errors';
    return { code: this.code, message: this.message, ...this.details, manual };
  }
}

export const invalid = (field: string, problem: string, hint?: string): ApiError =>
  new ApiError(400, 'INVALID_REQUEST', `${field} ${problem}`, { field, ...(hint !== undefined && { hint }) });

export const notFound = (what: string): ApiError => new ApiError(404, 'NOT_FOUND', `${what} does not exist`);

/** Other faults are 503 if they are retryable, and otherwise 400. */
const STATUSES: readonly (readonly [RegExp, number])[] = [
  [/^AUTHENTICATION_/, 401],
  [/_DENIED$|^BANNED$|^TOPIC_INTERNAL$/, 403],
  [/_EXISTS$|^(GROUP_NOT_EMPTY|UNKNOWN_MEMBER|VERSION_CONFLICT|STALE_LEASE)$/, 409],
  [/^UNKNOWN_(?!LEADER)/, 404],
  [/_TOO_LARGE$/, 413],
  [/^REJECTED_RECORD$/, 422],
  [/^(INTERNAL|DATA_DAMAGED|LOCAL_FAILURE)$/, 500],
];

const MANAGEMENT_CODES = { 400: 'INVALID_REQUEST', 403: 'ACCESS_DENIED', 404: 'NOT_FOUND' };

export function toApiError(error: Error & { statusCode?: number }): ApiError {
  if (error instanceof ApiError) return error;
  if (error instanceof ManagementError)
    return new ApiError(error.status, MANAGEMENT_CODES[error.status], error.message);
  if (error instanceof CallboardError) {
    const status = STATUSES.find(([codes]) => codes.test(error.code))?.[1] ?? (error.retryable ? 503 : 400);
    return new ApiError(status, error.code, error.message, { hint: error.hint });
  }
  const { statusCode = 500, message } = error;
  return statusCode < 500
    ? new ApiError(statusCode, 'INVALID_REQUEST', message)
    : new ApiError(500, 'INTERNAL', "the request failed; see the node's log");
}

/** @param part `body` or `query`, which is named if the error concerns no single field. */
export function schemaError(
  part: string,
  { instancePath, keyword, params, message = 'is invalid' }: ErrorObject,
): ApiError {
  const path = [...instancePath.split('/'), params.missingProperty ?? params.additionalProperty];
  const problems: Record<string, string> = {
    required: 'is required',
    additionalProperties: 'is not a known field',
    enum: `must be one of ${params.allowedValues?.join(', ')}`,
  };
  return invalid(path.filter(Boolean).join('.').slice(0, 200) || part, problems[keyword] ?? message);
}
