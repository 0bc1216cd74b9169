/** The refusals of virtual host management, with the statuses and names of RabbitMQ's HTTP API. */
import type { Refused } from '../../model/amqp/management.ts';

export class ManagementError extends Error {
  readonly status: 400 | 403 | 404;

  constructor(status: ManagementError['status'], message: string) {
    super(message);
    this.status = status;
  }
}

export const badRequest = (reason: string): ManagementError => new ManagementError(400, reason);
export const missing = (what: string): ManagementError => new ManagementError(404, `${what} does not exist`);

export const isRefused = (value: unknown): value is Refused =>
  typeof value === 'object' && value !== null && 'error' in value;

/** @throws ManagementError */
export function unlessRefused<T>(value: T | Refused): T {
  if (!isRefused(value)) return value;
  const { replyCode, replyText } = value.error;
  throw new ManagementError(replyCode === 403 || replyCode === 404 ? replyCode : 400, replyText);
}
