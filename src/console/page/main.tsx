/** The console's page. */
import './tokens.css';
import './base.css';
import { render } from 'preact';
import { feed } from './feed.ts';
import { Frame } from './frame/frame.tsx';
import { followPreferences } from './preferences.ts';
import { followAddress } from './route.ts';

followPreferences();
followAddress();
feed();
render(<Frame />, document.body);
