/** Asks for a password, or offers single sign-on, on a node that requires a login. */
import { useState } from 'preact/hooks';
import { refresh, request, useApi } from '../api.ts';
import { Input } from '../components/action.tsx';
import { Problem } from '../components/layout.tsx';
import { ManualLink } from '../components/manual.tsx';
import { sectionOfPage } from '../help.ts';
import { leaveForProvider } from '../single-sign-on.ts';

/** @param refusal why the login through the provider has failed. */
export function LoginPage({ refusal }: { refusal?: Error }) {
  const hasProvider = useApi<{ enabled: boolean }>('/login/oidc', 10_000).data?.enabled;
  const [isLeaving, setLeaving] = useState(false);
  const [user, setUser] = useState('');
  const [password, setPassword] = useState('');
  const [error, setError] = useState(refusal);
  function leave(): void {
    setLeaving(true);
    leaveForProvider()
      .catch(setError)
      .finally(() => setLeaving(false));
  }
  function submit(event: Event): void {
    event.preventDefault();
    request<{ token: string }>('POST', '/login', { user, password }).then(({ token }) => {
      sessionStorage.setItem('token', token);
      refresh();
    }, setError);
  }
  return (
    <main>
      <form class="login card stack" onSubmit={submit}>
        <h1 class="brand">Callboard</h1>
        {hasProvider && (
          <>
            <button type="button" class="primary" disabled={isLeaving} onClick={leave}>
              Log in with single sign-on
            </button>
            <p class="muted">or with a password</p>
          </>
        )}
        <Input field={{ name: 'user', label: 'User' }} value={user} onChange={setUser} />
        <Input
          field={{ name: 'password', label: 'Password', type: 'password' }}
          value={password}
          onChange={setPassword}
        />
        <Problem error={error} />
        <button type="submit" class={hasProvider ? undefined : 'primary'}>
          Log in
        </button>
        <p>
          <ManualLink to={sectionOfPage('login')}>Help</ManualLink>
        </p>
      </form>
    </main>
  );
}
