"""A Django site that consists of the admin. This module is also its URL configuration."""
import django
from django.conf import settings
from django.urls import path

urlpatterns = []


def configure(database, **others):
    settings.configure(
        SECRET_KEY="secret", ALLOWED_HOSTS=["*"], ROOT_URLCONF=__name__, STATIC_URL="/static/", DATABASES={"default": database, **others},
        PASSWORD_HASHERS=["django.contrib.auth.hashers.MD5PasswordHasher"],
        INSTALLED_APPS=[f"django.contrib.{name}" for name in ("admin", "auth", "contenttypes", "sessions", "messages")],
        MIDDLEWARE=[f"django.contrib.{name}Middleware"
                    for name in ("sessions.middleware.Session", "auth.middleware.Authentication", "messages.middleware.Message")],
        TEMPLATES=[{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True, "OPTIONS": {"context_processors": [
            "django.template.context_processors.request", "django.contrib.auth.context_processors.auth",
            "django.contrib.messages.context_processors.messages"]}}])
    django.setup()
    urlpatterns.append(path("admin/", django.contrib.admin.site.urls))
