/** The call kinds, faults and fields in docs/reference/native-protocol.md match the code. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import fc from 'fast-check';
import { fault } from '../../../../src/model/faults.ts';
import { calls } from '../../../../src/protocols/native/calls.ts';
import type { NativeCallName, Request } from '../../../../src/requests/request.ts';
import { faultCodes } from '../../../support/fault-codes.ts';
import { anyRequest } from '../../../support/protocols/native/values.ts';

const page = readFileSync(new URL('../../../../docs/reference/native-protocol.md', import.meta.url), 'utf8');

test('every call is documented with its kind', (t) => {
  for (const [name, { kind }] of Object.entries(calls)) t.true(page.includes(`${name} (${kind})`), `${name} (${kind})`);
});

test('the fault table matches the code', (t) => {
  for (const retryable of [true, false]) {
    const codes = faultCodes.filter((code) => fault(code, '').retryable === retryable);
    const row = `| ${retryable ? 'yes' : 'no'} | ${codes.join(', ')} |`;
    t.true(page.includes(row), row);
  }
});

test('every field of every request is documented', (t) => {
  for (const name of Object.keys(calls) as NativeCallName[])
    for (const request of fc.sample(anyRequest[name] as fc.Arbitrary<Request>, 20)) {
      const { fields } = calls[name].request.write(request as never);
      for (const field of Object.keys(fields as object)) t.true(page.includes(`\`${field}\``), `${name}.${field}`);
    }
});
