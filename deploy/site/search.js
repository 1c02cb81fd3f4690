// SPDX-License-Identifier: Apache-2.0
// Readers paste messages and flags, but the search engine reads ":" and "-" as operators. This removes the punctuation
// from each query on its way to the theme's search worker. The theme's versions have no common option for that.
{
  const QUERY = 2;
  const post = Worker.prototype.postMessage;
  Worker.prototype.postMessage = function (message) {
    post.call(this, message.type === QUERY ? { ...message, data: message.data.replace(/\W+/g, " ").trim() } : message);
  };
}
