"""Latent semantic indexing by two workers of gensim and their dispatcher, which speak pickle to everybody."""
import os
import subprocess
import sys
import time

host, port = sys.argv[1].split(":")
os.environ.update(PYRO_SERIALIZER="pickle", PYRO_SERIALIZERS_ACCEPTED="pickle", PYRO_NS_HOST=host, PYRO_NS_PORT=port, PYRO_HOST=host)

import Pyro4
from gensim import corpora, models


def start(module, prefix, count):
    """Start processes and wait until they have their names."""
    started = [subprocess.Popen([sys.executable, "-m", module], stderr=subprocess.DEVNULL) for _ in range(count)]
    end = time.monotonic() + 60
    with Pyro4.locateNS() as names:
        while len(names.list(prefix=prefix)) < count and time.monotonic() < end:
            time.sleep(0.1)
    return started


texts = ["human interface computer", "survey user computer system response time", "eps user interface system", "system human system eps",
         "user response time", "trees", "graph trees", "graph minors trees", "graph minors survey"]
words = corpora.Dictionary([t.split() for t in texts])
corpus = [words.doc2bow(t.split()) for t in texts]
processes = start("gensim.models.lsi_worker", "gensim.lsi_worker", 2)
try:
    processes += start("gensim.models.lsi_dispatcher", "gensim.lsi_dispatcher", 1)
    lsi = models.LsiModel(corpus, id2word=words, num_topics=2, chunksize=2, distributed=True)
    print("result", lsi.dispatcher is not None, len(lsi.projection.s), 3 < lsi.projection.s[0] < 4)
finally:
    for p in processes:
        p.kill()
        p.wait()
