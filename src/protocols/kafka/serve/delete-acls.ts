/** DeleteAcls: deletes the rules that match each filter. */
import { bindingOf, controllerErrorFields, matchesFilter, NO_ERROR } from '../acls.ts';
import { NO_AUTHORIZER } from '../broker-constants.ts';
import { deleteAcls } from '../calls/delete-acls.ts';
import { ask } from '../handler-steps.ts';
import { service } from '../service.ts';

export const serveDeleteAcls = service(deleteAcls, function* ({ filters }, { access }) {
  if (!access.enabled) return { filterResults: filters.map(() => ({ ...NO_AUTHORIZER, matchingAcls: [] })) };
  const listed = yield* ask<'acls'>({ call: 'acls' });
  let failure = listed.ok ? null : listed.fault;
  const filterResults = [];
  for (const filter of filters) {
    if (listed.ok && failure === null) {
      const remove = listed.value.rules.filter((rule) => matchesFilter(filter, rule));
      const result = yield* ask<'alterAcls'>({ call: 'alterAcls', add: [], remove });
      if (result.ok)
        filterResults.push({ ...NO_ERROR, matchingAcls: remove.map((rule) => ({ ...NO_ERROR, ...bindingOf(rule) })) });
      else failure = result.fault;
    }
    if (failure !== null) filterResults.push({ ...controllerErrorFields(failure), matchingAcls: [] });
  }
  return { filterResults };
});
