/** Asks for a password on a node that requires a login. */
import { useState } from 'preact/hooks';
import { refresh, request } from '../api.ts';
import { Input } from '../components/action.tsx';
import { Problem } from '../components/layout.tsx';

export function LoginPage() {
  const [user, setUser] = useState('');
  const [password, setPassword] = useState('');
  const [error, setError] = useState<Error>();
  function submit(event: Event): void {
    event.preventDefault();
    request<{ token: string }>('POST', '/login', { user, password }).then(({ token }) => {
      sessionStorage.setItem('token', token);
      refresh();
    }, setError);
  }
  return (
    <form class="login card stack" onSubmit={submit}>
      <h1 class="brand">Callboard</h1>
      <Input field={{ name: 'user', label: 'User' }} value={user} onChange={setUser} />
      <Input
        field={{ name: 'password', label: 'Password', type: 'password' }}
        value={password}
        onChange={setPassword}
      />
      <Problem error={error} />
      <button type="submit" class="primary">
        Log in
      </button>
    </form>
  );
}
