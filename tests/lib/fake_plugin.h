/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_FAKE_PLUGIN_H
#define TESTS_LIB_FAKE_PLUGIN_H

/* An external plugin for unit tests. A test program starts a copy of itself as the plugin, and the copy calls
 * fake_plugin_run instead of main.
 *
 * The plugin reports `services` to Init, and appends a line for each call to the file `calls` in `dir`. Configure and
 * Validate reject a configuration that contains "invalid". The other methods take and return PluginSelectors:
 *
 *   Echo         returns each message; records the request headers in the file `headers`
 *   Log          prints each value to standard error
 *   Deny         fails with PERMISSION_DENIED
 *   NoResponse   ends with OK, but without a message
 *   BadResponse  returns bytes that are not a protobuf message
 *   Hang         never responds
 *   Crash        exits with status 3
 *   CrashOnce    like Crash the first time, and like Echo after the restart */
void fake_plugin_run(const char *dir, char **services) __attribute__((noreturn));

#endif
